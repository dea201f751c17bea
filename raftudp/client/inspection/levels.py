"""The feature level of a cluster, from the answers of its servers."""

from collections.abc import Collection, Mapping, Sequence

from raftudp.client.results import FeatureLevel, ServerReport
from raftudp.diagnosis.figures import measurements_of
from raftudp.diagnosis.measurements import Measurements
from raftudp.feature_level import FLOOR, LEVEL_SUPPORTED
from raftudp.formats.wire.admin_messages import DiagnosisAnswer


def feature_level_of(
    reports: Sequence[ServerReport], diagnoses: Mapping[str, DiagnosisAnswer]
) -> FeatureLevel:
    """The feature level that the servers report. `diagnoses` are by `HOST:PORT`."""
    names = {report.server: report.name or report.server for report in reports}
    with_log = [one.server for one in reports if one.answer and one.answer.cluster]
    measured = {server: measurements_of(told) for server, told in diagnoses.items()}

    levels = [measured[server].level for server in with_log if server in measured]
    current = max((level for level in levels if level is not None), default=None)

    newest = _newest_level(measured.values())
    outdated = [names[server] for server, one in measured.items() if one.is_outdated(newest)]
    silent = [name for server, name in names.items() if server not in diagnoses]
    return FeatureLevel(current, newest, tuple(sorted(outdated)), tuple(sorted(silent)))


def _newest_level(servers: Collection[Measurements]) -> int:
    """The highest level that this version and at least one server support. So a program that is
    upgraded before the replicas gets the same results as before.
    """
    if not servers:
        return LEVEL_SUPPORTED

    level = LEVEL_SUPPORTED
    while level > FLOOR and all(one.is_outdated(level) for one in servers):
        level -= 1
    return level
