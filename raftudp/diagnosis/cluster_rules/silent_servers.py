"""Builds the findings about servers that do not answer, with the advice on how to start them."""

from collections.abc import Iterable, Iterator, Sequence
from functools import reduce

from raftudp.common.sentences import Names
from raftudp.diagnosis import advice
from raftudp.diagnosis.commands import start_command
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.finding import Finding, Fragment, Template
from raftudp.diagnosis.voters import Voters
from raftudp.formats.wire.replica_states import DISK


def about_silent(
    case: Template, evidence: Evidence, silent: Sequence[str], **facts: object
) -> Finding:
    """Return the finding of `case` for the `silent` servers, with advice on how to start them."""
    names = Names(silent)
    are_stopped = all(evidence.runs(name) is False for name in names)
    how = f"{names:is|are} not running" if are_stopped else f"{names:does|do} not answer"
    are_listed = set(names) <= dict(evidence.site.servers).keys()
    if are_stopped and are_listed and evidence.processes is None:
        how += f" at {Names(evidence.addresses[name] for name in names)}"  # they may run elsewhere

    survivor = None
    if evidence.newest and not evidence.leader:
        survivor = evidence.newest[0].name
    found = case.found(
        evidence.site,
        names,
        survivor=survivor,
        cluster_id=evidence.earlier_cluster,
        silence=f"{names} {how}",
        **facts,
    )

    start = _start(evidence, plainly_silent(evidence, names))
    if start and case is advice.ONLY_COPY:
        # The text of that case already says to start the servers.
        start = start._replace(problem="")
    return found.then(start)


def plainly_silent(evidence: Evidence, silent: Iterable[str]) -> list[str]:
    """Return the `silent` servers that the user may be told to start, or to keep off. A namesake
    may be a machine that answers, and the machine at a foreign address belongs to another cluster.
    """
    others = {*evidence.namesakes, *evidence.foreign}
    return [name for name in silent if evidence.addresses.get(name) not in others]


def add_changed_addresses(found: Finding, evidence: Evidence) -> Finding:
    return reduce(Finding.then, changed_addresses(evidence), found)


def changed_addresses(evidence: Evidence) -> Iterator[Finding]:
    """Yield the notes on silent addresses that may have changed their owner."""
    if evidence.foreign:
        yield advice.FOREIGN.found(addresses=Names(evidence.foreign))

    case = advice.NAMESAKES if evidence.newest else advice.FORMER_ADDRESSES
    namesakes = about_namesakes(case, evidence)
    if namesakes and not evidence.is_open:  # a working cluster needs no --gone
        yield namesakes


def about_namesakes(
    case: Template, evidence: Evidence, survivor: str | None = None
) -> Finding | None:
    """Return the finding of `case` for the silent addresses whose names answer elsewhere, or None
    if there is no such address.
    """
    addresses = Names(at for at in evidence.namesakes if at not in evidence.foreign)
    if not addresses:
        return None

    names = dict.fromkeys(evidence.namesakes[address] for address in addresses)
    return case.found(servers=names, addresses=addresses, survivor=survivor)


def _start(evidence: Evidence, silent: Sequence[str]) -> Finding | None:
    """Return advice on how to start the `silent` servers, or to see why they do not answer."""
    if not silent:
        return None

    site = evidence.site
    here = evidence.processes
    stopped = [name for name in silent if evidence.runs(name) is False]

    if here is not None:
        if stopped:
            return advice.START.found(site, here.stopped)
        return None

    if evidence.is_beside_up and stopped:
        return advice.START_BESIDE_UP.found(servers=stopped, line=start_command(stopped))
    if evidence.is_beside_up:
        return advice.ASK_UP.found()

    if site.places.known_in_pod is not None or evidence.is_on_kubernetes:
        return advice.SEE_PODS.found(site)
    return _start_by_hand(evidence, silent, stopped)


def _start_by_hand(evidence: Evidence, silent: Sequence[str], stopped: list[str]) -> Finding | None:
    """Advise how to start or check silent servers outside `raftudp up` and Kubernetes."""
    unknown = [name for name in silent if evidence.runs(name) is None]
    if stopped:
        names = stopped + unknown
        check = at_addresses(advice.IF_ELSEWHERE, evidence, names)
        return _add_how_to_start(check, evidence, names)

    if unknown:
        check = at_addresses(advice.IF_RUNNING, evidence, unknown)
        check = check.then(advice.PING.found(evidence.site, unknown))
        is_network_suspected = not evidence.answers or evidence.is_heard(unknown[0])
        if is_network_suspected:
            return check
        return _add_how_to_start(check, evidence, unknown)

    # All of the servers run, so there is nothing to start.
    if unreached := [name for name in silent if name in evidence.unreached]:
        return at_addresses(advice.IF_RUNNING, evidence, unreached)
    return None


def _add_how_to_start(check: Finding, evidence: Evidence, names: Sequence[str]) -> Finding:
    """Combine the advice in `check` with the advice to start the servers in `names`.

    A `raftudp serve` command is offered only if the server's data is not needed. The data directory
    is unknown, so the command would start the server empty.
    """
    site = evidence.site
    if any(answer.durability == DISK for answer in evidence.answers.values()):
        return advice.START_WITH_DISK.found(site, names).then(check)

    works_without_them = evidence.leader is not None and Voters(evidence).have_majority()
    may_start_empty = evidence.is_new_cluster or works_without_them
    are_all_names_known = len(site.servers) == len(evidence.addresses)
    if may_start_empty and are_all_names_known:
        # The replica must listen where the members expect it. This client may use another name.
        servers = [(name, evidence.members.get(name, at)) for name, at in site.servers]
        case = advice.START_EMPTY
        if any(measured.has_machine for measured in evidence.measurements.values()):
            case = advice.START_EMPTY_WITH_MACHINE
        return check.then(case.found(site._replace(servers=servers), names))

    if evidence.newest:
        return advice.START_IN_MEMORY.found(site, names).then(check)
    return advice.START_AS_BEFORE.found(site, names).then(check)


def at_addresses(case: Template, evidence: Evidence, names: Sequence[str]) -> Finding:
    """Return the finding of `case` for the servers in `names`, with their addresses."""
    return case.found(servers=names, addresses=Names(evidence.addresses[name] for name in names))


def on_kubernetes(note: Fragment, evidence: Evidence) -> Finding | None:
    """Return the finding of `note` on Kubernetes, and None elsewhere."""
    return note.found(evidence.site) if evidence.is_on_kubernetes else None
