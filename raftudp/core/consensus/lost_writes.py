"""Notices a leader whose log contradicts an entry that this server knows as committed.

Raft excludes that (section 5.4.3), unless an old copy of a disk has helped to elect the leader. See
raftudp/system/disk/README.md#old-copies-of-a-data-directory. This server may then have the last
copy of acknowledged writes. So its instance ends, which sets its data aside.
"""

from raftudp.core.consensus.state import State
from raftudp.core.consensus.vocabulary import Index, Term


class CommittedEntryContradicted(Exception):  # `Server.step` ends the instance
    """The leader lacks an entry that this server knows as committed."""


def check_entry(state: State, index: Index, term: Term) -> None:
    """Raise `CommittedEntryContradicted` if no log with this server's committed entries can have an
    entry of `term` at `index`, as the leader's log has.
    """
    log = state.log
    # Terms never decrease along a log. That also tells something about unknown entries.
    if index < log.base.index:
        is_possible = term <= log.base.term
    elif index > state.commit_index:
        is_possible = term >= log.term_at(state.commit_index)
    else:
        is_possible = term == log.term_at(index)

    if not is_possible:
        raise CommittedEntryContradicted
