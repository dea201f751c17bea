"""Converts a replica's `Measurements` to the figures of a `DiagnosisAnswer`, and back.

A figure is a name with an integer, such as `("pause_us", 1200)`. A text travels in the name, after
a prefix, as in `("class:Counter", 1)`. Other versions read these names, so they must not change. A
receiver ignores the names that it does not know.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

from raftudp.diagnosis.lost_writes import LostWrites
from raftudp.diagnosis.measurements import (
    Followers,
    Measurements,
    Paths,
    RecentEvents,
    ReportedMachine,
)
from raftudp.diagnosis.restore_report import RestoreReport
from raftudp.diagnosis.stopped_machine import StoppedMachine
from raftudp.formats.wire.admin_messages import DiagnosisAnswer, Figure
from raftudp.limits import FIGURES_MAXIMUM, STATUS_TEXT_BYTES_MAXIMUM

_LOSSES: Final = tuple(f"loss:{position}" for position in range(6))
"""The names of the message losses of a leader's first six followers, in thousandths."""

# The prefixes of the names that carry a text.
_LOST_WRITES_FOLDER: Final = "writes_lost:"
_MACHINE: Final = "machine:"
_REFUSED_FILE: Final = "refused:"
_RESTORE_FILE: Final = "restore:"
_STOPPED_CLASS: Final = "class:"

# The bits of the figure `restore`.
_INTERRUPTED: Final = 1
_CLOSED: Final = 2
_PLACEHOLDER: Final = 4

type _Candidate = tuple[str, int | None]
"""The name and the value of a figure, which is sent unless the value is None."""


# -- to the wire ----------------------------------------------------------------------------------


def figures_of(measured: Measurements) -> tuple[Figure, ...]:
    """Return the figures for a `DiagnosisAnswer`: the first `FIGURES_MAXIMUM` that have a value."""
    figures = [Figure(name, value) for name, value in _candidates(measured) if value is not None]
    return tuple(figures[:FIGURES_MAXIMUM])


def _candidates(measured: Measurements) -> Iterator[_Candidate]:
    """Yield all figures in the order of the wire. A full answer drops the last ones."""
    paths = measured.paths
    followers = measured.followers
    recent = measured.recent

    yield "pause_us", measured.pause_us
    yield "pause_cpu_us", measured.pause_cpu_us
    yield "disk_write_us", measured.disk_write_us
    yield "disk_wait_us", measured.disk_wait_us

    yield "reads_served", measured.reads_served
    yield "writes_served", measured.writes_served
    yield "keys", measured.keys
    yield "data_bytes", measured.data_bytes
    yield "data_memory_bytes", measured.data_memory_bytes
    yield "data_bytes_maximum", measured.data_bytes_maximum
    if measured.has_refused_write is not None:
        yield "data_full", int(measured.has_refused_write)
    yield "request_wait_us", measured.request_wait_us

    yield "dropped_ago_us", measured.dropped_ago_us
    if measured.lost_writes is not None:
        yield _LOST_WRITES_FOLDER + (measured.lost_writes.folder or ""), 1
    yield "cpu_throttled_percent", measured.cpu_throttled_percent
    yield "lasting_loss_percent", paths.lasting_loss_percent
    yield "followers_lossy", _bit_mask(followers.lossy)
    yield "paths_losing_batches", paths.losing_batches
    yield "commit_wait_us", measured.commit_wait_us
    yield "followers_behind", _bit_mask(followers.behind)
    for file in measured.refused_files:
        yield _REFUSED_FILE + file, 1
    if measured.restore is not None:
        yield from _restore_figures(measured.restore)
    yield from _machine_figures(measured)

    yield "level", measured.level
    yield "level_supported", measured.level_supported
    yield "round_trip_us", paths.round_trip_us
    yield "election_timeout_us", paths.election_timeout_us
    for name, loss in zip(_LOSSES, followers.losses, strict=False):
        if loss is not None:
            yield name, round(loss * 1_000)
    yield "lag_bytes", followers.lag_bytes
    yield "stop_left_s", measured.stop_left_s
    yield "unknown_key_ago_us", measured.unknown_key_ago_us
    yield "datagram_bytes", paths.datagram_bytes
    yield "time_of_day_us", measured.time_of_day_us

    # The elections follow the pauses, because other replicas report the same elections.
    yield "stood_still_us", recent.longest_pause_us
    yield "stood_still", recent.pauses
    yield "stood_still_ago_us", recent.pause_ago_us
    yield "elections", recent.elections
    yield "election_ago_us", recent.election_ago_us
    yield "block_paths", paths.with_blocks
    if followers.with_blocks is not None:
        yield "followers_with_blocks", _bit_mask(followers.with_blocks) or 0


def _restore_figures(restore: RestoreReport) -> Iterator[_Candidate]:
    flags = 0
    if restore.is_interrupted:
        flags |= _INTERRUPTED
    if restore.is_closed:
        flags |= _CLOSED
    if restore.is_placeholder:
        flags |= _PLACEHOLDER
    yield "restore", flags

    # Of a long path, the end says most.
    characters = [each if each.isprintable() else "?" for each in restore.file]
    file = "".join(characters)
    room_bytes = STATUS_TEXT_BYTES_MAXIMUM - len(_RESTORE_FILE)
    if len(file.encode()) > room_bytes:
        kept_bytes = room_bytes - len("...")
        end = file.encode()[-kept_bytes:]
        file = "..." + end.decode(errors="ignore")
    yield _RESTORE_FILE + file, restore.percent


def _machine_figures(measured: Measurements) -> Iterator[_Candidate]:
    if (machine := measured.machine) is not None:
        yield _shortened(_MACHINE + (machine.name or "")), machine.version
    yield "machine_differs_at", measured.machine_differs_at
    if (stopped := measured.stopped_machine) is not None:
        yield "machine_stopped_at", stopped.stopped_at
        yield _shortened(_STOPPED_CLASS + stopped.name), 1
    if measured.has_machine:
        yield "has_machine", 1


def _shortened(name: str) -> str:
    """Return as much of the beginning of a figure's name as the wire allows."""
    return name.encode()[:STATUS_TEXT_BYTES_MAXIMUM].decode(errors="ignore")


def _bit_mask(positions: Iterable[int]) -> int | None:
    """Return an integer in which the bits at `positions` are set, or None if there are none."""
    return sum(1 << position for position in positions) or None


# -- from the wire --------------------------------------------------------------------------------


def measurements_of(answer: DiagnosisAnswer | None) -> Measurements:
    """Return the measurements in a server's answer. Without an answer, nothing is measured."""
    if answer is None:
        return Measurements()

    figures = dict(answer.figures)
    data_full = figures.get("data_full")
    return Measurements(
        pause_us=figures.get("pause_us"),
        pause_cpu_us=figures.get("pause_cpu_us"),
        cpu_throttled_percent=figures.get("cpu_throttled_percent"),
        time_of_day_us=figures.get("time_of_day_us"),
        stop_left_s=figures.get("stop_left_s"),
        refused_files=tuple(_texts(figures, _REFUSED_FILE)),
        recent=_recent_events(figures),
        disk_write_us=figures.get("disk_write_us"),
        disk_wait_us=figures.get("disk_wait_us"),
        commit_wait_us=figures.get("commit_wait_us"),
        level=figures.get("level"),
        level_supported=figures.get("level_supported"),
        lost_writes=_lost_writes(figures),
        reads_served=figures.get("reads_served"),
        writes_served=figures.get("writes_served"),
        request_wait_us=figures.get("request_wait_us"),
        dropped_ago_us=figures.get("dropped_ago_us"),
        keys=figures.get("keys"),
        data_bytes=figures.get("data_bytes"),
        data_memory_bytes=figures.get("data_memory_bytes"),
        data_bytes_maximum=figures.get("data_bytes_maximum"),
        has_refused_write=None if data_full is None else bool(data_full),
        restore=_restore(figures),
        has_machine="has_machine" in figures,
        machine=_machine(figures),
        machine_differs_at=figures.get("machine_differs_at"),
        stopped_machine=_stopped_machine(figures),
        unknown_key_ago_us=figures.get("unknown_key_ago_us"),
        paths=_paths(figures),
        followers=_followers(figures),
    )


def machine_as_received(machine: ReportedMachine) -> ReportedMachine:
    """Return what a client receives if a server reports `machine`, whose name may be too long."""
    name = _shortened(_MACHINE + (machine.name or "")).removeprefix(_MACHINE)
    return machine._replace(name=name or None)


def _recent_events(figures: Mapping[str, int]) -> RecentEvents:
    return RecentEvents(
        pauses=figures.get("stood_still"),
        longest_pause_us=figures.get("stood_still_us"),
        pause_ago_us=figures.get("stood_still_ago_us"),
        elections=figures.get("elections"),
        election_ago_us=figures.get("election_ago_us"),
    )


def _lost_writes(figures: Mapping[str, int]) -> LostWrites | None:
    if not (folders := _texts(figures, _LOST_WRITES_FOLDER)):
        return None
    return LostWrites(folders[0] or None)


def _restore(figures: Mapping[str, int]) -> RestoreReport | None:
    if not (files := _texts(figures, _RESTORE_FILE)):
        return None

    flags = figures.get("restore", 0)
    return RestoreReport(
        file=files[0],
        percent=figures[_RESTORE_FILE + files[0]],
        is_interrupted=bool(flags & _INTERRUPTED),
        is_closed=bool(flags & _CLOSED),
        is_placeholder=bool(flags & _PLACEHOLDER),
    )


def _machine(figures: Mapping[str, int]) -> ReportedMachine | None:
    if not (names := _texts(figures, _MACHINE)):
        return None

    name = names[0]
    return ReportedMachine(name or None, version=figures[_MACHINE + name])


def _stopped_machine(figures: Mapping[str, int]) -> StoppedMachine | None:
    if (index := figures.get("machine_stopped_at")) is None:
        return None

    names = _texts(figures, _STOPPED_CLASS)  # a full answer may end before the name
    name = names[0] if names else ""
    return StoppedMachine(name, stopped_at=index)


def _paths(figures: Mapping[str, int]) -> Paths:
    return Paths(
        datagram_bytes=figures.get("datagram_bytes"),
        with_blocks=figures.get("block_paths"),
        losing_batches=figures.get("paths_losing_batches"),
        round_trip_us=figures.get("round_trip_us"),
        election_timeout_us=figures.get("election_timeout_us"),
        lasting_loss_percent=figures.get("lasting_loss_percent"),
    )


def _followers(figures: Mapping[str, int]) -> Followers:
    thousandths = [figures.get(name) for name in _LOSSES]
    losses = [None if loss is None else loss / 1_000 for loss in thousandths]
    while losses and losses[-1] is None:
        losses.pop()

    block_mask = figures.get("followers_with_blocks")
    return Followers(
        losses=tuple(losses),
        lossy=_set_bits(figures.get("followers_lossy", 0)),
        behind=_set_bits(figures.get("followers_behind", 0)),
        lag_bytes=figures.get("lag_bytes"),
        with_blocks=None if block_mask is None else _set_bits(block_mask),
    )


def _texts(figures: Mapping[str, int], prefix: str) -> Sequence[str]:
    """Return what follows `prefix` in each name that begins with it."""
    return [name.removeprefix(prefix) for name in figures if name.startswith(prefix)]


def _set_bits(mask: int) -> tuple[int, ...]:
    """Return the positions of the bits that are set in `mask`."""
    positions = range(mask.bit_length())
    return tuple(position for position in positions if mask & (1 << position))
