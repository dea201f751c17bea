"""Explains a replica's own state, for its log and `/readyz`."""

from collections.abc import Sequence

from raftudp.diagnosis import advice
from raftudp.diagnosis.causes import Cause
from raftudp.diagnosis.cluster_rules.delays import SLOW_DISK_US
from raftudp.diagnosis.cluster_rules.without_data import not_created, total_loss
from raftudp.diagnosis.cluster_rules.without_leader import add_rollout_warning
from raftudp.diagnosis.evidence import JUST_STARTED_S, OwnState
from raftudp.diagnosis.finding import Case, Finding
from raftudp.diagnosis.voters import tolerated_failures
from raftudp.formats.wire.replica_states import (
    NO_QUORUM,
    NOT_INITIALISED,
    OUTDATED,
    QUORUM_LOST,
    READY,
    TOTAL_LOSS,
)


def explain_own_state(own: OwnState) -> Finding:
    """Diagnose a replica from its own state. The finding has no text if nothing is wrong."""
    if own.state == NOT_INITIALISED and own.marker_problem:
        return advice.MARKER_UNREADABLE.found(why=own.marker_problem)

    if own.status.is_dismissed:
        found = advice.OWN_REMOVAL.found(own.site, [own.status.identity.name])
    elif own.state == READY:
        found = Finding.of(Cause.NONE, "")
    elif own.state == OUTDATED:
        found = advice.LEFT_BEHIND.found(servers=[own.status.identity.name])
    elif own.state == TOTAL_LOSS:
        found = total_loss(own.site, own.marker)
    elif own.state == QUORUM_LOST:
        found = _own_copy(own)
    else:
        found = _not_ready(own)

    footnotes = [text for text in (found.footnote, own.marker_problem) if text]
    return found._replace(footnote="; ".join(footnotes))


def _own_copy(own: OwnState) -> Finding:
    """The advice to recover from this replica's data."""
    # If another replica has more data than this one, `recover` refuses and names it.
    status = own.status
    check = advice.other_directory_note(own.site.places)
    servers = [(member.name, member.address) for member in status.membership.members]
    if not servers:
        return advice.OWN_COPY_LOST.found(own.site, check=check)

    site = own.site._replace(servers=servers)
    found = advice.OWN_COPY.found(site, survivor=status.identity.name, log=status, check=check)
    return add_rollout_warning(found, site)


def _not_ready(own: OwnState) -> Finding:
    status = own.status
    members = [member.name for member in status.membership.members]
    heard = {status.identity.name, *own.heard}
    expected = members or dict(own.site.servers)
    silent = [name for name in expected if name not in heard]

    if own.state == NO_QUORUM:
        found = _no_quorum(own, members, silent)
        if found:
            return found

    if own.state == NOT_INITIALISED:
        return _not_initialised(own, silent)
    if status.membership.is_filled_by(status.identity):
        return advice.OWN_APPLYING.found()
    if silent and status.leader is None:
        return _waiting_for(advice.OWN_WAIT_FOR_DATA, own, silent)
    if members and status.identity.name not in members:
        return advice.OWN_JOINING.found(servers=members)
    return advice.OWN_CATCHING_UP.found()


def _not_initialised(own: OwnState, silent: Sequence[str]) -> Finding:
    if not own.status.is_everyone_empty or not own.is_marker_known:
        return _waiting_for(advice.OWN_WAIT, own, silent)
    if own.marker is None and own.unused_marker:
        return advice.MARKER_UNUSED.found(own.site, file=own.unused_marker)

    without_disks = [] if own.has_disk else [own.status.identity.name]
    return not_created(own.site, without_disks)


def _waiting_for(case: Case, own: OwnState, silent: Sequence[str]) -> Finding:
    """Return the finding of `case` for the `silent` servers. A replica that has just started can't
    know yet which servers are silent, so it only says that it is asking them.
    """
    if own.is_new:
        case = advice.OWN_SEARCH
    return case.found(servers=silent or ["all of them"])


def _no_quorum(own: OwnState, members: Sequence[str], silent: Sequence[str]) -> Finding | None:
    if own.is_new_pod or not own.has_waited:
        case = advice.OWN_NEW_POD if own.is_new_pod else advice.OWN_ELECTION
        return case.found(seconds=JUST_STARTED_S)
    if own.disk_write_us > SLOW_DISK_US:
        return advice.OWN_SLOW_DISK.found()
    if not members:
        return None

    missing = len(silent) - tolerated_failures(len(members))
    if missing <= 0:
        return advice.OWN_NO_LEADER.found(servers=members)
    return advice.OWN_MINORITY.found(servers=silent, which=_which_to_start(silent, missing))


def _which_to_start(silent: Sequence[str], missing: int) -> str:
    """Return the words for `missing` of the `silent` servers."""
    if len(silent) == 1:
        return silent[0]
    if missing == len(silent):
        return "them"
    if missing == 1:
        return "one of them"
    return f"{missing} of them"
