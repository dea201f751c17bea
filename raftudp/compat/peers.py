"""Replicas of earlier releases: which ones this version runs beside, and the messages of 0.6.0."""

from collections.abc import Sequence
from typing import Any, Final, NamedTuple, TypeVar

from raftudp.compat.releases import PREVIOUS
from raftudp.consensus.messages import AppendEntriesResponse, rejection
from raftudp.encoding.fields import boolean
from raftudp.limits import SNAPSHOT_NUMBER_FIRST
from raftudp.wire.field_checks import Row, record

T = TypeVar("T")


assert SNAPSHOT_NUMBER_FIRST == 1 << 23, "without this bit, 0.6.0 reports pieces as 0.4.0 did"


def refusal_text(names: Sequence[str]) -> str:
    """Why a replica does not run beside these members, and what to do."""
    return (
        f"The version of {', '.join(names)} is older than {PREVIOUS}, and an upgrade of a"
        f" running cluster can't skip a release. Install version {PREVIOUS} on all replicas"
        " first, and begin with this one. Don't stop another replica before this one is ready. See"
        " raftudp/docs/upgrading.md#from-an-older-release"
    )


class PackedResponse(NamedTuple):
    """The AppendEntriesResponse of 0.6.0. Three fields have the first meaning in an acceptance, and
    the second one in a rejection.
    """

    term: int
    round: int
    success: bool
    match_index_or_level: int
    machine_or_rejected_index: int
    hint_index: int
    level_or_hint_term: int


def packed(message: T) -> T | PackedResponse:
    """A message in the form that 0.6.0 reads."""
    if not isinstance(message, AppendEntriesResponse):
        return message
    if message.success:
        fields = message.match_index, message.machine, message.hint_index, message.level
    else:
        fields = message.level, message.rejected_index, message.hint_index, message.hint_term
    return PackedResponse(message.term, message.round, message.success, *fields)


def unpacked(message: T | PackedResponse) -> T | AppendEntriesResponse:
    """A message of 0.6.0 in today's form."""
    if not isinstance(message, PackedResponse):
        return message
    term, round_, success, match_or_level, machine_or_index, hint_index, level_or_term = message
    if success:
        fields = match_or_level, 0, hint_index, 0, level_or_term, machine_or_index
        return AppendEntriesResponse(term, round_, True, *fields)
    return rejection(term, round_, machine_or_index, (hint_index, level_or_term), match_or_level)


_packed_response = record(PackedResponse, success=boolean)
MESSAGES: Final[dict[int, Row[Any]]] = {
    2: (PackedResponse, lambda fields: unpacked(_packed_response(fields)))
}
"""By type code. They are decoded into today's form."""
