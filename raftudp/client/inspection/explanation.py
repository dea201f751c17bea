"""The steps of a diagnosis besides the questions to the servers, which `methods.survey` asks. A
client loads this module on first use.
"""

import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

from raftudp.client.connection.listening import listening
from raftudp.client.coroutines import MaybeAsync, awaited
from raftudp.common.clock import monotonic_s
from raftudp.core.store.keys.items import Item
from raftudp.diagnosis.backup_reports import decode_backups
from raftudp.diagnosis.causes import Cause
from raftudp.diagnosis.certificate_reports import decode_refused, decode_reports
from raftudp.diagnosis.cluster_rules.order import diagnose_cluster
from raftudp.diagnosis.environment import is_started_by_up
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.finding import Finding
from raftudp.diagnosis.scaled_down import with_missing_pods
from raftudp.errors import ClientError, ConfigurationError, FoundingError, KubernetesError
from raftudp.formats.wire.replica_states import READY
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


async def investigate(
    ask: MaybeAsync[Evidence], sleep: MaybeAsync[None]
) -> tuple[Evidence, Finding]:
    """Collect evidence about the cluster with `ask`, and return it with its diagnosis. During an
    election, this is repeated for up to `ELECTION_S`.
    """
    deadline = monotonic_s() + ELECTION_S
    while True:
        has_waited = monotonic_s() >= deadline
        evidence = replace(await awaited(ask()), has_waited=has_waited)
        found = diagnose_cluster(evidence)
        if found.cause != Cause.ELECTION:
            return evidence, found
        await awaited(sleep(PAUSE_S))


def is_port_closed(server: str) -> bool:
    """Whether it is known that no process listens at `HOST:PORT`."""
    return listening([server]).get(server) is False


async def with_reports(evidence: Evidence, reader: MaybeAsync[Sequence[Item]]) -> Evidence:
    """Return `evidence` with the reports that gateways and backup jobs have stored in the cluster.
    `reader` lists keys. If the reports can't be read, `evidence` is returned unchanged.
    """
    # The client's own servers don't lead to a cluster that has moved.
    if not evidence.is_open or evidence.is_extended:
        return evidence

    try:
        listing = reader(
            CERTIFICATE_REPORT_PREFIX,
            limit=CERTIFICATE_REPORTS_MAXIMUM,
            stale=True,
            timeout=CERTIFICATES_TIMEOUT_S,
        )
        values = [item.value for item in await awaited(listing)]
    except ClientError:
        return evidence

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
        has_restart = any(one.uptime_s < RECENT_RESTART_S for one in evidence.answers.values())
        if evidence.all_report(READY) and not has_restart:
            return evidence
        return _with_pods(evidence)

    if evidence.processes is None:
        silent = [report.server for report in evidence.reports if report.answer is None]
        evidence = replace(evidence, listening=listening(silent))

    if place is not None and not (evidence.is_open and namespace_of(place)):  # it may take long
        try:
            evidence = replace(evidence, marker=marker_at(place).read())
        except (ConfigurationError, FoundingError) as error:
            evidence = replace(evidence, marker_problem=str(error))

    if evidence.marker is None and evidence.processes is None:
        unused = unused_marker(place, evidence.places.key_file)
        evidence = replace(evidence, unused_marker=unused)
    return _with_pods(evidence)


def _with_pods(evidence: Evidence) -> Evidence:
    namespace = namespace_of(evidence.places.marker)
    if not namespace:
        return evidence
    api = KubernetesApi.of_this_pod(timeout_s=PODS_TIMEOUT_S)
    if api is None:
        return evidence

    with suppress(KubernetesError):  # this pod may lack the right to ask
        evidence = replace(evidence, pods=stuck_pods(api, namespace, evidence.addresses))
        if names := without_pods(api, namespace, evidence.silent):
            evidence = with_missing_pods(evidence, names)
    return evidence
