"""The feature levels that a replica reports as named values (figures) in a `DiagnosisAnswer`."""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from raftudp.diagnosis.figures import measurements_of
from raftudp.feature_level import LEVEL_SUPPORTED

if TYPE_CHECKING:
    from raftudp.formats.wire.admin_messages import DiagnosisAnswer

LOG_LEVEL: Final = "level"
SUPPORTED_LEVEL: Final = "level_supported"


def level_figure(level: int) -> dict[str, int]:
    """Return the named diagnosis values for the log's feature `level`, and for the highest feature
    level that this version supports.
    """
    return {LOG_LEVEL: level, SUPPORTED_LEVEL: LEVEL_SUPPORTED}


def log_level(diagnosis: DiagnosisAnswer) -> int | None:
    """The feature level of a replica's log, or None if the replica does not report it."""
    return measurements_of(diagnosis).level


def outdated(diagnoses: Mapping[str, DiagnosisAnswer], level: int = LEVEL_SUPPORTED) -> list[str]:
    """Return the servers that don't support this feature level."""
    return [
        server for server, told in diagnoses.items() if measurements_of(told).is_outdated(level)
    ]
