"""What `raftudp inspect` shows for a data directory."""

import json
import sys
from enum import StrEnum
from pathlib import Path
from typing import Any, assert_never

import click

from raftudp.cli.inspected_keys import refuse, show_keys
from raftudp.common.program import FAILED, WRONG_SETTINGS
from raftudp.errors import ConfigurationError
from raftudp.system.disk.disk_log import SET_ASIDE
from raftudp.system.disk.files import ReadOnlyFiles
from raftudp.system.disk.inspection import (
    Inspection,
    SegmentFacts,
    SnapshotFacts,
    inspect,
    read_items,
)
from raftudp.system.disk.live_copies import LiveCopy, find_live_copy


class _NextStart(StrEnum):
    """What a replica does when it starts with the directory: the JSON field `at_a_start`."""

    EMPTY = "blank"
    RESUMES = "resumes"
    REFUSED = "refused"


def inspect_directory(directory: Path, *, with_keys: bool, as_json: bool) -> None:
    """Check all files of a data directory, and print facts about them."""
    files = ReadOnlyFiles(directory)
    is_set_aside = directory.resolve().name.startswith(SET_ASIDE)
    try:
        found = inspect(files, is_set_aside=is_set_aside)
    except ConfigurationError as error:
        refuse(f"{directory}: {error}", WRONG_SETTINGS)
    except OSError as error:
        refuse(
            f"{directory} can't be read ({error.strerror}). Give a data directory or a backup.",
            WRONG_SETTINGS,
        )

    copy = None if is_set_aside else find_live_copy(directory)
    if as_json:
        for line in _objects(found, copy):
            click.echo(json.dumps(line))
    else:
        set_aside = directory if is_set_aside else None
        for text in _lines(found, copy, set_aside):
            click.echo(text)
    if with_keys:
        show_keys(lambda: read_items(files, found), as_json=as_json)

    if copy or found.damage or any(each.damage for each in found.segments + found.snapshots):
        sys.exit(FAILED)


def _next_start(found: Inspection, copy: LiveCopy | None) -> _NextStart:
    if copy is not None:
        return _NextStart.REFUSED
    if found.log is None or found.log.log_state.cluster is None or found.damage is not None:
        return _NextStart.EMPTY
    return _NextStart.RESUMES


def _next_start_text(found: Inspection, copy: LiveCopy | None) -> str:
    next_start = _next_start(found, copy)
    match next_start:
        case _NextStart.EMPTY:
            return "starts empty, and gets the data from the other replicas"
        case _NextStart.RESUMES:
            return "continues with this data"
        case _NextStart.REFUSED:
            return f"refused: {copy}"
        case _:
            assert_never(next_start)


def _objects(found: Inspection, copy: LiveCopy | None) -> list[dict[str, Any]]:
    """Build the JSON output: an object for the directory, then one per log segment and snapshot."""
    log = found.log
    hard_state = found.hard_state
    cluster = None if log is None else log.log_state.cluster
    voted_for = None if hard_state is None else hard_state.voted_for

    directory = {
        "kind": "directory",
        "server": found.server,
        "incarnation": None if found.identity is None else found.identity.instance_id.hex(),
        "cluster_id": None if cluster is None else cluster.cluster_id.hex(),
        "epoch": None if cluster is None else cluster.epoch,
        "term": None if hard_state is None else hard_state.current_term,
        "voted_for": None if voted_for is None else voted_for.name,
        "snapshot_index": found.base_index,
        "last_log_index": None if log is None else log.log_state.last_index,
        "feature_level": found.level,
        "at_a_start": _next_start(found, copy).value,
        "refusal": None if copy is None else str(copy),
        "damage": found.damage,
        "set_aside": found.set_aside,
    }

    segments = [
        {
            "kind": "segment",
            "name": each.name,
            "size_bytes": each.size_bytes,
            "records": each.records,
            "first_index": each.first_index,
            "last_index": each.last_index,
            "last_term": each.last_term,
            "is_torn": each.is_torn,
            "is_unannounced": each.is_unannounced,
            "is_before_gap": each.is_before_gap,
            "is_replaced": each.is_replaced,
            "damage": each.damage,
        }
        for each in found.segments
    ]

    snapshots = [{"kind": "snapshot", **each._asdict()} for each in found.snapshots]
    return [directory, *segments, *snapshots]


def _lines(found: Inspection, copy: LiveCopy | None, set_aside: Path | None) -> list[str]:
    """Format the report on a data directory as lines of text.

    `set_aside` is None for a normal data directory. It is the inspected path if that is a folder
    into which a replica has moved files that it no longer uses.
    """
    facts = _objects(found, copy)[0]
    lines = [f"server       {found.server or 'none: no replica has used this directory'}"]
    if facts["cluster_id"] is not None:
        lines += [
            f"instance     {facts['incarnation']}",
            f"cluster      {facts['cluster_id']}, recovery epoch {facts['epoch']}",
            f"term         {facts['term']}, voted for {facts['voted_for'] or 'nobody'}",
            f"snapshot     up to {facts['snapshot_index']}",
            f"log          up to {facts['last_log_index']}, feature level {found.level}",
        ]

    if set_aside is None:
        lines.append(f"next start   {_next_start_text(found, copy)}")
    else:
        lines.append("next start   not used: this data was set aside. --keys shows what it has")
    if found.damage is not None:
        lines.append(f"damage       {found.damage}")
    lines += [f"set aside    {folder}" for folder in found.set_aside]

    if found.segments:
        lines += ["", "SEGMENT             RECORDS      FIRST       LAST   TERM  STATE"]
        lines += [_segment_line(each) for each in found.segments]
    if found.snapshots:
        lines += ["", "SNAPSHOT                            KEYS        BYTES   TERM  STATE"]
        lines += [_snapshot_line(each) for each in found.snapshots]
    return lines


def _segment_line(each: SegmentFacts) -> str:
    if each.is_before_gap or each.is_replaced or (each.is_unannounced and each.damage is None):
        state = "removed at next start"
    elif each.damage:
        state = each.damage
    elif each.is_torn:
        state = "last write incomplete"
    else:
        state = "complete"

    first = _number_cell(each.first_index)
    last = _number_cell(each.last_index)
    term = _number_cell(each.last_term)
    return f"{each.name:<18} {each.records:>8} {first:>10} {last:>10} {term:>6}  {state}"


def _snapshot_line(each: SnapshotFacts) -> str:
    term = _number_cell(each.term)
    state = each.damage or "complete"
    return f"{each.name:<30} {each.keys:>9} {each.size_bytes:>12} {term:>6}  {state}"


def _number_cell(number: int | None) -> str:
    return "-" if number is None else str(number)
