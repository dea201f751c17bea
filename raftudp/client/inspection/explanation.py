"""Collects the evidence for a diagnosis. A client loads this module on first use."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final, Protocol, TypeVar

from raftudp.client.calls import STATUS_TIMEOUT_S, status_answers
from raftudp.client.connection.listening import listening
from raftudp.client.inspection.directory import address_of_sender
from raftudp.client.results import Reported
from raftudp.common.clock import monotonic_s
from raftudp.core.store.keys.items import Item
from raftudp.diagnosis.advice import ELECTION
from raftudp.diagnosis.backup_reports import decode_backups
from raftudp.diagnosis.certificate_reports import decode_refused, decode_reports
from raftudp.diagnosis.cluster_rules.order import diagnose_cluster
from raftudp.diagnosis.environment import is_started_by_up
from raftudp.diagnosis.evidence import Evidence, LocalProcesses
from raftudp.diagnosis.finding import Finding
from raftudp.diagnosis.known_servers import KnownServers
from raftudp.diagnosis.places import Places
from raftudp.diagnosis.reports import Explanation, ServerReport
from raftudp.diagnosis.scaled_down import with_missing_pods
from raftudp.diagnosis.server_lines import explanation_of
from raftudp.errors import ClientError, ConfigurationError, FoundingError, KubernetesError
from raftudp.formats.wire.admin_messages import DiagnosisAnswer, HistoryAnswer
from raftudp.limits import CERTIFICATE_REPORT_PREFIX, CERTIFICATE_REPORTS_MAXIMUM
from raftudp.system.kubernetes.api import KubernetesApi
from raftudp.system.kubernetes.config_map_names import namespace_of
from raftudp.system.kubernetes.pod_status import RECENT_RESTART_S
from raftudp.system.kubernetes.replica_pods import stuck_pods, without_pods
from raftudp.system.marker.locations import marker_at
from raftudp.system.marker.search import unused_marker

ELECTION_S: Final = 2.0
"""The longest time that a diagnosis waits for an election to end, in seconds. An election takes
about a second.
"""
PAUSE_S: Final = 0.2
PODS_TIMEOUT_S: Final = 2.0
CERTIFICATES_TIMEOUT_S: Final = 0.5
_Result = TypeVar("_Result")


class DiagnosedCluster(Protocol):
    """What a diagnosis needs of a `Client`."""

    @property
    def cluster_id(self) -> bytes | None:
        """The ID of the cluster that the client has used."""

    def ask_status(
        self, servers: Sequence[str], *, timeout: float
    ) -> Mapping[str, Reported | ClientError]:
        """The status of these servers, or an error for each."""

    def ask_diagnosis(self, servers: Iterable[str]) -> Mapping[str, DiagnosisAnswer]:
        """What these servers know about their machines and connections."""

    def ask_history(self, servers: Iterable[str]) -> Mapping[str, HistoryAnswer]:
        """The latest events of the given servers."""

    def list(self, prefix: bytes, *, limit: int, stale: bool, timeout: float) -> Sequence[Item]:
        """The keys that begin with `prefix`."""


def unless_electing(evidence: Evidence) -> Explanation | None:
    """Return the explanation of `evidence`, or None if an election is in progress. The servers must
    then be asked again.
    """
    found = diagnose_cluster(evidence)
    return None if found.cause == ELECTION.cause else explanation_of(evidence, found)


def investigate(ask: Callable[[], Evidence]) -> tuple[Evidence, Finding]:
    """Collect evidence about the cluster with `ask`, and return it with its diagnosis. During an
    election, this is repeated for up to `ELECTION_S`.
    """
    deadline = monotonic_s() + ELECTION_S
    while True:
        has_waited = monotonic_s() >= deadline
        evidence = replace(ask(), has_waited=has_waited)
        if (found := diagnose_cluster(evidence)).cause != ELECTION.cause:
            return evidence, found
        time.sleep(PAUSE_S)


def is_port_closed(server: str) -> bool:
    """Whether it is known that no process listens at `HOST:PORT`."""
    return listening([server]).get(server) is False


def gather(
    client: DiagnosedCluster,
    reports: Sequence[ServerReport],
    places: Places,
    processes: LocalProcesses | None = None,
    *,
    votes: bool = False,
) -> Evidence:
    """Collect the evidence for a diagnosis, given the status of the servers.

    With `votes`, also collect refused votes and the reports of gateways, which only `why` shows.
    """
    asked = Evidence(reports, places, used_cluster=client.cluster_id, processes=processes)
    evidence = _with_details(client, asked, votes=votes)

    known = known_servers(reports, evidence)
    while known is not None and (unasked := known.unasked()):
        outcomes = client.ask_status(list(unasked), timeout=STATUS_TIMEOUT_S)
        known.add(unasked, status_answers(outcomes))

    if extended := with_known_servers(asked, known):
        return _with_details(client, extended, votes=votes)
    return evidence


def _with_details(client: DiagnosedCluster, asked: Evidence, *, votes: bool) -> Evidence:
    """Add to the status of the servers what else they, the marker file and the pods tell."""
    answering = [address_of_sender(report) for report in asked.reports if report.answer is not None]
    diagnoses = client.ask_diagnosis(answering)
    histories = client.ask_history(answering) if votes else {}

    evidence = replace(asked, diagnoses=diagnoses, histories=histories)
    return completed(with_reports(client, evidence) if votes else evidence)


def known_servers(reports: Sequence[ServerReport], evidence: Evidence) -> KnownServers | None:
    """Return the known servers, if the diagnosis of `reports` must ask those of the marker file
    too. Servers that answer, but know no working leader, may be the remains of a cluster that has
    moved.
    """
    if evidence.marker is None or evidence.processes or evidence.is_open or not evidence.answers:
        return None
    return KnownServers(reports, evidence.marker.servers)


def with_known_servers(asked: Evidence, known: KnownServers | None) -> Evidence | None:
    """Return `asked` with the reports of all known servers, or None if these add nothing."""
    if known is None:
        return None

    extended = replace(asked, reports=known.reports, further_silent=known.further_silent)
    is_news = known.reports != list(asked.reports) or extended.further_silent
    # If no server has data, the advice itself names the servers that the user's list lacks.
    return extended if is_news and extended.newest else None


def with_reports(client: DiagnosedCluster, evidence: Evidence) -> Evidence:
    """Return `evidence` with the reports that gateways and backup jobs have stored in the cluster.
    If they can't be read, return it unchanged.
    """
    if evidence.is_open:
        with suppress(ClientError):
            return with_certificates(evidence, list_certificates(client.list))
    return evidence


def list_certificates(list_keys: Callable[..., _Result]) -> _Result:
    """List the keys in which gateways report on their certificates, and backup jobs on their
    backups.
    """
    # Any replica can answer this, also without a quorum.
    return list_keys(
        CERTIFICATE_REPORT_PREFIX,
        limit=CERTIFICATE_REPORTS_MAXIMUM,
        stale=True,
        timeout=CERTIFICATES_TIMEOUT_S,
    )


def with_certificates(evidence: Evidence, items: Iterable[Item]) -> Evidence:
    """Add the reports that `list_certificates` has read."""
    values = [item.value for item in items]
    return replace(
        evidence,
        certificates=decode_reports(values),
        refused_files=decode_refused(values),
        backups=decode_backups(values, int(time.time())),
    )


def completed(evidence: Evidence) -> Evidence:
    """Return `evidence` with the facts that servers can't report: whether their ports are open, the
    marker file, and the pods. These are looked up only if there is a sign of a problem.
    """
    place = evidence.places.marker
    if evidence.processes is None and is_started_by_up(evidence.places, evidence.names):
        evidence = replace(evidence, is_beside_up=True)

    if evidence.is_open and not evidence.silent:
        is_settled = evidence.all_report("ready") and all(
            answer.uptime_s >= RECENT_RESTART_S for answer in evidence.answers.values()
        )
        return evidence if is_settled else _with_pods(evidence)

    if evidence.processes is None:
        silent = [report.server for report in evidence.reports if report.answer is None]
        evidence = replace(evidence, listening=listening(silent))
    if place is not None and not (evidence.is_open and namespace_of(place)):  # it may take long
        try:
            evidence = replace(evidence, marker=marker_at(place).read())
        except (ConfigurationError, FoundingError) as error:
            evidence = replace(evidence, marker_problem=str(error))
    if evidence.marker is None and evidence.processes is None:
        evidence = replace(evidence, unused_marker=unused_marker(place, evidence.places.key_file))
    return _with_pods(evidence)


def _with_pods(evidence: Evidence) -> Evidence:
    namespace = namespace_of(evidence.places.marker)
    if namespace and (api := KubernetesApi.of_this_pod(timeout_s=PODS_TIMEOUT_S)):
        with suppress(KubernetesError):  # this pod may lack the right to ask
            evidence = replace(evidence, pods=stuck_pods(api, namespace, evidence.addresses))
            if names := without_pods(api, namespace, evidence.silent):
                evidence = with_missing_pods(evidence, names)
    return evidence
