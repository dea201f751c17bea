"""The feature level of a cluster, from the answers of its servers."""

from collections.abc import Mapping, Sequence

from raftudp.client.results import FeatureLevel, ServerReport
from raftudp.diagnosis.level_figure import log_level, outdated
from raftudp.feature_level import FLOOR, LEVEL_SUPPORTED
from raftudp.formats.wire.admin_messages import DiagnosisAnswer


def feature_level_of(
    reports: Sequence[ServerReport], diagnoses: Mapping[str, DiagnosisAnswer]
) -> FeatureLevel:
    """The feature level that the servers report. `diagnoses` are by `HOST:PORT`."""
    names = {report.server: report.name or report.server for report in reports}
    with_log = [one.server for one in reports if one.answer and one.answer.cluster]
    levels = [log_level(diagnoses[server]) for server in with_log if server in diagnoses]
    newest = _newest_level(diagnoses)
    return FeatureLevel(
        max((level for level in levels if level is not None), default=None),
        newest,
        tuple(sorted(names[server] for server in outdated(diagnoses, newest))),
        tuple(sorted(name for server, name in names.items() if server not in diagnoses)),
    )


def _newest_level(diagnoses: Mapping[str, DiagnosisAnswer]) -> int:
    """The highest level that this version and at least one server support. So a program that is
    upgraded before the replicas gets the same results as before.
    """
    level = LEVEL_SUPPORTED
    while level > FLOOR and 0 < len(diagnoses) == len(outdated(diagnoses, level)):
        level -= 1
    return level
