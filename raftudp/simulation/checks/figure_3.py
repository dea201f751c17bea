"""The five properties of figure 3 of the Raft paper, checked word for word on whole logs.

The other checks stop a run at the first wrong step, often before any property is broken. With only
the checks of this module, a scripted scene goes on until a property is broken.
"""

from collections.abc import Iterator, Mapping, Sequence
from itertools import combinations
from typing import Final, NamedTuple

from raftudp.core.consensus.vocabulary import Entry, Index, Term

ELECTION_SAFETY: Final = "Election Safety"
LEADER_APPEND_ONLY: Final = "Leader Append-Only"
LOG_MATCHING: Final = "Log Matching"
LEADER_COMPLETENESS: Final = "Leader Completeness"
STATE_MACHINE_SAFETY: Final = "State Machine Safety"

MEANINGS: Final = {
    ELECTION_SAFETY: "a term has at most one leader",
    LEADER_APPEND_ONLY: "a leader never changes or removes its entries",
    LOG_MATCHING: "two logs that have an entry with the same index and term are equal up to it",
    LEADER_COMPLETENESS: "every later leader has each committed entry",
    STATE_MACHINE_SAFETY: "all servers apply the same entry at an index",
}


class ServerView(NamedTuple):
    """The state of one server, as far as the five properties concern it."""

    term: Term
    leads: bool
    log: Sequence[Entry]
    """The whole log, from index 1 on."""
    commit_index: Index


class Breach(NamedTuple):
    """A property that does not hold."""

    name: str
    server: str
    fact: str


class Figure3:
    """Checks the five properties of figure 3 of the Raft paper for one cluster. Remembers the
    leaders and committed entries of earlier steps.
    """

    def __init__(self) -> None:
        self._leaders: dict[Term, tuple[str, Sequence[Entry]]] = {}
        """Maps each term to the name of its leader, and to that server's log as last seen while it
        led the term.
        """
        self._committed: dict[Index, tuple[Entry, str, Term]] = {}
        """Each committed entry by index, with the server that committed it first, and that server's
        term.
        """

    def breach(self, servers: Mapping[str, ServerView]) -> Breach | None:
        """Return a property that does not hold, or None if all hold. Call this after each step."""
        found = [*self._of_commits(servers), *self._of_leaders(servers), *_of_logs(servers)]
        return found[0] if found else None

    def _of_commits(self, servers: Mapping[str, ServerView]) -> Iterator[Breach]:
        for name, server in servers.items():
            for index, entry in enumerate(server.log[: server.commit_index], 1):
                first, other, _ = self._committed.setdefault(index, (entry, name, server.term))
                if first != entry:
                    fact = f"{other} and {name} apply different entries at index {index}"
                    yield Breach(STATE_MACHINE_SAFETY, name, fact)

    def _of_leaders(self, servers: Mapping[str, ServerView]) -> Iterator[Breach]:
        for name, (term, leads, log, _) in servers.items():
            if not leads:
                continue

            first, before = self._leaders.get(term, (name, ()))
            self._leaders[term] = name, list(log)
            if first != name:
                yield Breach(ELECTION_SAFETY, name, f"{first} and {name} both lead term {term}")
            elif list(log[: len(before)]) != list(before):
                yield Breach(LEADER_APPEND_ONLY, name, f"{name} changes its log while it leads")

            for index, (entry, other, committed_in) in self._committed.items():
                if committed_in < term and entry not in log[index - 1 : index]:
                    fact = (
                        f"{name} leads term {term} without entry {index}, which {other} committed"
                    )
                    yield Breach(LEADER_COMPLETENESS, name, fact)


def _of_logs(servers: Mapping[str, ServerView]) -> Iterator[Breach]:
    for (one, first), (other, second) in combinations(servers.items(), 2):
        differs_at = 0
        for index, (ours, theirs) in enumerate(zip(first.log, second.log, strict=False), 1):
            if not differs_at and ours != theirs:
                differs_at = index
            if differs_at and ours.term == theirs.term:
                fact = (
                    f"{one} and {other} have an entry of term {ours.term} at index {index}, but"
                    f" differ at index {differs_at}"
                )
                yield Breach(LOG_MATCHING, other, fact)
