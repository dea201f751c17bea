"""Compares the story of a simulated run's logs with what the simulator knows.

`python -m tests.timeline.story_errors FIRST COUNT` counts the errors of COUNT seeds from FIRST on.
"""

import io
import json
import sys
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from itertools import groupby
from typing import Any, NamedTuple

from raftudp.timeline.events import Event
from raftudp.timeline.log_files import read_log
from raftudp.timeline.log_history import history_of
from raftudp.timeline.story import Outage, story
from tests.timeline.logged_world import SECOND, LoggedWorld, Sample

ERROR_US = 2 * SECOND
"""The shortest error about the leader, or about a crash, that counts."""
ABSENCE_ERROR_US = SECOND
"""The shortest error at the beginning or the end of a server's absence that counts."""


class Errors(NamedTuple):
    """The times at which the errors of a story begin."""

    missed: list[int]
    """The cluster had no leader, and the story does not say so."""
    invented: list[int]
    """The story says, without "up to", that there was no leader, but one could commit."""
    falsely_failed: list[int]
    """The story says, without "up to", that a server had failed, but it was running."""
    absence_missed: list[int]
    """A member was absent, and its bar begins late, ends early or is missing. One that is cut off
    counts while the others can commit, because only then can the logs tell who is cut off.
    """
    absence_early: list[int]
    """A bar without "up to" begins while its server runs and is connected."""
    absence_late: list[int]
    """A bar goes on after its server has returned."""
    left_open: list[int]
    """A bar has no end, although its server has returned."""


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
    outages = story(events, end_us).outages
    gaps = [outage for outage in outages if outage.server is None]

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

    missed = _lasting(samples, is_missed, ERROR_US)
    invented = _lasting(samples, is_invented, ERROR_US)
    errors = Errors(missed, invented, falsely_failed, [], [], [], [])
    for server in sorted({event.server for event in events}):
        removals_us = [one.at_us for one in events if (one.name, one.other) == ("remove", server)]
        as_member = [one for one in samples if one.at_us < min(removals_us, default=end_us + 1)]
        bars = [outage for outage in outages if outage.server == server]
        _compare_absences(errors, server, bars, as_member, end_us)
    return errors


def _compare_absences(
    errors: Errors, server: str, bars: Sequence[Outage], samples: Sequence[Sample], end_us: int
) -> None:
    def is_present(sample: Sample) -> bool:
        return server in sample.running and server not in sample.cut_off

    def is_missed(sample: Sample) -> bool:
        is_absent = server not in sample.running or (server in sample.cut_off and sample.can_commit)
        return is_absent and not any(bar.from_us <= sample.at_us <= bar.to_us for bar in bars)

    # A leader reports a silence only after two seconds, so the logs may end before it does.
    reported = [sample for sample in samples if sample.at_us <= end_us - ERROR_US]
    errors.absence_missed.extend(_lasting(reported, is_missed, ABSENCE_ERROR_US))

    for bar in bars:
        covered = [sample for sample in samples if bar.from_us <= sample.at_us <= bar.to_us]
        wrong_us = _lasting(covered, is_present, ABSENCE_ERROR_US)
        for at_us in wrong_us:
            if bar.to_us == end_us and at_us == wrong_us[-1] and is_present(covered[-1]):
                errors.left_open.append(at_us)
            elif at_us != covered[0].at_us:
                errors.absence_late.append(at_us)
            elif not bar.is_upper_bound:
                errors.absence_early.append(at_us)


def _lasting(
    samples: Sequence[Sample], is_wrong: Callable[[Sample], bool], shortest_us: int
) -> list[int]:
    """The beginning of each period of at least `shortest_us` in which all samples are wrong."""
    periods = [list(period) for is_error, period in groupby(samples, is_wrong) if is_error]
    return [one[0].at_us for one in periods if one[-1].at_us - one[0].at_us >= shortest_us]


def errors_of_run(world: LoggedWorld) -> dict[str, Errors]:
    """The errors for a run's whole logs, and for logs that end during one of its faults."""
    whole = read(world.lines, "info", world.schedule.now_us)
    unfinished = read(world.lines, "debug", world.faulty_us[world.seed % len(world.faulty_us)])
    return {
        "whole": errors_of(whole, world.samples),
        "unfinished": errors_of(unfinished, world.samples),
    }


def main(first: int, count: int) -> None:
    totals: Counter[str] = Counter()
    for seed in range(first, first + count):
        world = LoggedWorld(seed)
        world.play()
        for logs, errors in errors_of_run(world).items():
            totals.update({f"{logs} {kind}": len(at) for kind, at in errors._asdict().items()})

    sys.stdout.writelines(f"{total:5} {kind}\n" for kind, total in totals.items())


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
