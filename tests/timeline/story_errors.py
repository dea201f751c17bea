"""Compares the story of a simulated run's logs with what the simulator knows."""

from __future__ import annotations

import io
import json
from collections.abc import Callable, Mapping, Sequence
from itertools import groupby
from typing import Any, NamedTuple

from raftudp.timeline.events import Event
from raftudp.timeline.log_files import read_log
from raftudp.timeline.log_history import history_of
from raftudp.timeline.story import story
from tests.timeline.logged_world import SECOND, Sample

ERROR_US = 2 * SECOND
"""The shortest error that counts."""


class Errors(NamedTuple):
    """The times at which the errors of a story begin."""

    missed: list[int]
    """The cluster had no leader, and the story does not say so."""
    invented: list[int]
    """The story says, without "up to", that there was no leader, but one could commit."""
    falsely_failed: list[int]
    """The story says, without "up to", that a server had failed, but it was running."""


def read(lines: Mapping[str, list[dict[str, Any]]], level: str, end_us: int) -> list[Event]:
    """The history that `raftudp timeline` makes of logs with this level, which end at `end_us`."""
    logged = []
    for own in lines.values():
        shown = [line for line in own if level == "debug" or line["level"] != "debug"]
        text = "\n".join(map(json.dumps, shown))
        logged += read_log(io.BytesIO(text.encode())).events
    return history_of(event for event in logged if event.at_us <= end_us)


def errors_of(events: Sequence[Event], samples: Sequence[Sample]) -> Errors:
    """Find the errors from the first election to the last line of the logs."""
    first_us = next(event.at_us for event in events if event.name == "become_leader")
    end_us = events[-1].at_us
    samples = [sample for sample in samples if first_us <= sample.at_us <= end_us]
    gaps = [outage for outage in story(events, end_us).outages if outage.server is None]

    def is_missed(sample: Sample) -> bool:
        is_told = any(gap.from_us <= sample.at_us <= gap.to_us for gap in gaps)
        return not sample.has_leader and not is_told

    def is_invented(sample: Sample) -> bool:
        certain = (gap for gap in gaps if not gap.is_upper_bound)
        return sample.can_commit and any(
            gap.from_us <= sample.at_us <= gap.to_us for gap in certain
        )

    falsely_failed = []
    for crash in events:
        if crash.name == "crashed" and not crash.is_earliest:
            later = [one for one in samples if 0 <= one.at_us - crash.at_us <= ERROR_US]
            is_long = end_us - crash.at_us >= ERROR_US
            if is_long and all(crash.server in one.running for one in later):
                falsely_failed.append(crash.at_us)

    return Errors(_lasting(samples, is_missed), _lasting(samples, is_invented), falsely_failed)


def _lasting(samples: Sequence[Sample], is_wrong: Callable[[Sample], bool]) -> list[int]:
    """The beginning of each period of at least `ERROR_US` in which all samples are wrong."""
    periods = [list(period) for is_error, period in groupby(samples, is_wrong) if is_error]
    return [one[0].at_us for one in periods if one[-1].at_us - one[0].at_us >= ERROR_US]
