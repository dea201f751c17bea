"""The rules for what is worth a note, although it is no failure."""

from functools import reduce
from typing import Final

from raftudp.diagnosis import advice, versions
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.finding import Finding

CLOCKS_APART_US: Final = 1_000_000
"""Smallest difference between two servers' clocks that is reported. A smaller one could come from
the servers answering at different moments, although all are asked at once.
"""


def add_side_notes(found: Finding, evidence: Evidence) -> Finding:
    """Add the notes to a finding, unless they would distract from something to do."""
    if found.is_urgent or found.remedy or not evidence.is_open:
        return found
    return reduce(Finding.then, side_notes(evidence), found)


def side_notes(evidence: Evidence) -> list[Finding]:
    """Return the notes that are not failures: message loss, lost batches, an unfinished upgrade,
    and clocks that differ.
    """
    lossy = evidence.lossy_followers
    losses = evidence.measured(lambda one: one.paths.lasting_loss_percent)
    notes = []
    for leader, percent in losses.items():
        note = advice.LOSSY_PATH.found(percent=percent)
        if lossy:
            note = note.then(advice.LOSSY_FOLLOWERS.found(servers=lossy, leader=leader))
        notes.append(note)

    if senders := evidence.measured(lambda one: one.paths.losing_batches):
        notes.append(advice.BATCHES_LOST.found(servers=list(senders)))
    if upgrade := versions.open_upgrade(evidence):
        notes.append(upgrade)
    if clocks := _differing_clocks(evidence):
        notes.append(clocks)
    return notes


def _differing_clocks(evidence: Evidence) -> Finding | None:
    clocks_us = evidence.measured(lambda one: one.time_of_day_us)
    times = [(us, name) for name, us in clocks_us.items()]
    if not times:
        return None

    earliest_us, behind = min(times)
    latest_us, ahead = max(times)
    apart_us = latest_us - earliest_us
    if apart_us < CLOCKS_APART_US:
        return None
    return advice.CLOCKS_DIFFER.found(ahead=ahead, behind=behind, seconds=apart_us / 1e6)
