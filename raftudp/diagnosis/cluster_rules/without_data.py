"""The rules for a cluster in which no server with data answers."""

from collections.abc import Sequence

from raftudp.core.consensus.vocabulary import FIRST_EPOCH
from raftudp.diagnosis import advice
from raftudp.diagnosis.causes import Cause
from raftudp.diagnosis.cluster_rules.silent_servers import about_silent, on_kubernetes
from raftudp.diagnosis.commands import Site
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.failed_request import with_errors
from raftudp.diagnosis.finding import Case, Finding
from raftudp.diagnosis.places import Prompt
from raftudp.diagnosis.reports import send_errors_of
from raftudp.formats.wire.replica_states import NOT_INITIALISED, QUORUM_LOST, TOTAL_LOSS
from raftudp.system.marker.content import MarkerContent


def diagnose(evidence: Evidence) -> Finding:
    """Tell a new cluster from one whose data is lost or on silent servers."""
    silent = evidence.may_have_data
    site = evidence.site
    if evidence.gone and not silent:
        return advice.LOST_WITH_PROCESSES.found(site, sorted(evidence.gone))
    if not evidence.answers:
        return _nobody_answers(evidence)
    if not silent:
        return _all_empty(evidence)

    if evidence.is_new_cluster:
        return about_silent(advice.NOT_ALL_STARTED, evidence, silent)

    found = about_silent(advice.DATA_SILENT, evidence, silent)
    if not _may_give_up(evidence, silent):
        return found
    last_resort = replace_without(site, silent, evidence.earlier_cluster)
    return found._replace(footnote=str(last_resort))


def _may_give_up(evidence: Evidence, silent: Sequence[str]) -> bool:
    """Whether the advice may offer to replace the cluster without the `silent` servers."""
    if evidence.processes:
        return False  # `raftudp up` can bring its servers back
    if evidence.still_heard(silent):
        return False
    return evidence.all_report(TOTAL_LOSS)


def _nobody_answers(evidence: Evidence) -> Finding:
    silent = evidence.silent
    unresolved = [r.server for r in evidence.reports if r.cause == Cause.NAME_NOT_RESOLVED]
    if unresolved:
        names = [evidence.names[address] for address in unresolved]
        found = advice.UNRESOLVED.found(evidence.site, names)
        return found.then(on_kubernetes(advice.NAMES_OF_PODS, evidence))

    send_errors = send_errors_of(evidence.reports)
    if send_errors and len(send_errors) == len(silent):
        return advice.CANT_SEND.found(servers=silent, unsent=with_errors(send_errors))

    are_all_stopped = all(evidence.runs(name) is False for name in silent)
    if silent and are_all_stopped:
        case = advice.ALL_STOPPED if evidence.processes else advice.NOT_RUNNING
        return about_silent(case, evidence, silent)

    case = advice.NO_ANSWER
    if any(evidence.runs(name) for name in silent):
        case = advice.WRONG_KEY
    hint = on_kubernetes(advice.READY_PODS, evidence)
    return about_silent(case, evidence, silent).then(hint)


def _all_empty(evidence: Evidence) -> Finding:
    states = evidence.states
    site = evidence.site
    if evidence.is_new_cluster:
        marker = evidence.marker
        if marker is None or evidence.processes is not None:
            return not_created(site, evidence.without_disks)
        return unfinished_creation(advice.CREATION_INTERRUPTED, site, marker.cluster.epoch)

    if states == {NOT_INITIALISED} and evidence.earlier_cluster is None:
        if not evidence.marker_problem:
            return advice.MARKER_UNUSED.found(file=evidence.unused_marker)
        return advice.MARKER_UNREADABLE.found(why=evidence.marker_problem)

    elsewhere = data_elsewhere(evidence)
    # `raftudp up` knows all servers, so its replicas will soon find out that all data is lost.
    if elsewhere and evidence.processes is None:
        return elsewhere

    # Replicas that wait for a server that has left never find out that all are empty.
    is_lost = TOTAL_LOSS in states or states == {NOT_INITIALISED} or evidence.left
    if is_lost and not elsewhere:
        found = total_loss(site, evidence.marker, evidence.used_cluster)
        is_recorded = evidence.marker or TOTAL_LOSS in states
        if is_recorded:
            return found
        return found.then(advice.USED_BEFORE.found())

    case = advice.DATA_NOT_FOUND if evidence.has_waited else advice.DATA_SEARCH
    return case.found(site)


def not_created(site: Site, without_disks: Sequence[str]) -> Finding:
    """Return the advice to create a first cluster. `without_disks` names the servers that are known
    to have no data directory.
    """
    if without_disks and site.places.prompt is not Prompt.SHELL_OF_UP:
        return advice.NOT_CREATED_WITHOUT_DISKS.found(site, without_disks)
    return advice.NOT_CREATED.found(site)


def unfinished_creation(usual: Case, site: Site, epoch: int) -> Finding:
    """Return the finding for a cluster whose creation was not finished. It is built from the
    template `usual`. A cluster that replaces a lost cluster gets other advice, except in the shell
    of `raftudp up`.
    """
    # A cluster that begins in a later epoch replaces a lost one, whose clients may be running.
    if epoch == FIRST_EPOCH or site.places.prompt is Prompt.SHELL_OF_UP:
        return usual.found(site)

    found = advice.REPLACEMENT_INTERRUPTED.found(site)
    alternative = advice.FINISH_EMPTY.found(site)
    return found.with_cause(usual.cause)._replace(footnote=str(alternative))


def data_elsewhere(evidence: Evidence) -> Finding | None:
    """Return a finding if all servers that answer are empty, but at least one of them receives
    messages from a member with data.
    """
    hearing = [name for name, answer in evidence.answers.items() if answer.state == QUORUM_LOST]
    if hearing and not evidence.newest:
        return advice.DATA_ELSEWHERE.found(servers=hearing)
    return None


def total_loss(site: Site, marker: MarkerContent | None, used: bytes | None = None) -> Finding:
    """Return the finding for a cluster whose servers in `site` are all empty. If the marker file
    lists further members, which may have the data, the advice is to start them first.
    """
    asked = dict(site.servers)
    recorded = marker.servers if marker else ()
    unlisted = {name: address for name, address in recorded if name not in asked}
    if unlisted:
        everyone = Site([*site.servers, *unlisted.items()], site.places)
        return advice.DATA_UNLISTED.found(everyone, unlisted)

    case = advice.TOTAL_LOSS
    other = advice.REPLACE_BY_EMPTY
    if site.places.prompt is Prompt.SHELL_OF_UP:
        case = advice.TOTAL_LOSS_HERE
        other = advice.REPLACE_BY_BACKUP

    cluster_id = used if marker is None else marker.cluster.cluster_id
    check = advice.other_directory_note(site.places)
    found = case.found(site, cluster_id=cluster_id, check=check)
    alternative = other.found(site, cluster_id=cluster_id)
    return found._replace(footnote=str(alternative))


def replace_without(site: Site, gone: Sequence[str], cluster_id: bytes | None) -> Finding:
    """Return the advice to replace a lost cluster without the servers in `gone`.

    Its command restores a backup. Its footnote shows how to create an empty cluster instead.
    """
    found = advice.RESTORE_WITHOUT.found(site, gone, cluster_id=cluster_id)
    empty = advice.REPLACE_BY_EMPTY.found(site, gone, cluster_id=cluster_id)
    return found._replace(footnote=str(empty))
