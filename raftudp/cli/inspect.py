"""`raftudp inspect`: show what a data directory or a backup contains."""

from __future__ import annotations

import json
import sys
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from textwrap import wrap
from typing import Any, Final, NoReturn

import click

from raftudp.client.inspection.json_fields import item_fields
from raftudp.common.program import FAILED, WRONG_SETTINGS, examples, json_option, option
from raftudp.common.sizes import size_text
from raftudp.core.store.keys.items import Item
from raftudp.core.store.keys.records import leased_keys
from raftudp.core.store.keys.slices import RecordsSlice
from raftudp.errors import BackupError, ConfigurationError, DamageError, MachineError
from raftudp.limits import TOKEN_RECORD_PREFIX
from raftudp.operations.administration.backup_file import (
    BackupFacts,
    CheckedBackup,
    EtcdFacts,
    items_of,
)
from raftudp.operations.administration.backup_formats import etcd_file_in, open_backup
from raftudp.operations.administration.backup_places import STANDARD_STREAM, source_at
from raftudp.operations.administration.change_counts import ChangeCount
from raftudp.operations.administration.restore import default_plan
from raftudp.operations.administration.restored_tokens import names_in
from raftudp.system.disk.disk_log import SET_ASIDE
from raftudp.system.disk.files import ReadOnlyFiles
from raftudp.system.disk.inspection import (
    Inspection,
    SegmentFacts,
    SnapshotFacts,
    inspect,
    read_items,
)
from raftudp_shell.command_results import LongResult
from raftudp_shell.long_results import item_texts, json_lines
from raftudp_shell.output import Output
from raftudp_shell.reserved_keys import is_hidden
from raftudp_shell.texts import counted

_FACTS: Final = (
    "cluster_id",
    "epoch",
    "index",
    "term",
    "keys",
    "size_bytes",
    "made_at",
    "made_by",
    "leased_keys",
    "latest_token",
    "revision",
    "leases",
    "dropped_keys",
    "from_member",
    "left_out",
)
"""Fields of a backup in JSON; null if it is damaged."""


@click.command(
    "inspect",
    short_help="Show and check a data directory or a backup.",
    epilog=examples("raftudp inspect /var/lib/raftudp", "raftudp inspect monday --keys"),
)
@click.argument("directory", metavar="DIR", type=click.Path(path_type=Path))
@option(
    "--keys",
    "with_keys",
    is_flag=True,
    help="Also show the keys and values. A data directory includes its last writes, which the"
    " cluster may not have.",
)
@json_option
def inspect_command(directory: Path, with_keys: bool, as_json: bool) -> None:
    """Show what the data directory DIR contains: log segments, terms, snapshots, damage.

    DIR can also be a folder `set-aside-...` in a data directory, a backup, a snapshot of etcd, or
    `-` for one of the two on standard input. Nothing is changed. While a replica uses the
    directory, the end of its log may look incomplete. Exit status: 0 intact, 1 damaged or not
    restorable, 2 wrong usage.
    """
    is_stream = str(directory) == STANDARD_STREAM or directory.is_fifo()
    if is_stream or directory.is_file() or etcd_file_in(directory):
        _inspect_backup(directory, with_keys=with_keys, as_json=as_json)
        return
    files = ReadOnlyFiles(directory)
    is_set_aside = directory.resolve().name.startswith(SET_ASIDE)
    try:
        found = inspect(files, is_set_aside=is_set_aside)
    except ConfigurationError as error:
        _refuse(f"{directory}: {error}", WRONG_SETTINGS)
    except OSError as error:
        _refuse(
            f"{directory} can't be read ({error.strerror}). Give a data directory or a backup.",
            WRONG_SETTINGS,
        )
    if as_json:
        for line in _objects(found):
            click.echo(json.dumps(line))
    else:
        for text in _lines(found, directory if is_set_aside else None):
            click.echo(text)
    if with_keys:
        _show_keys(lambda: read_items(files, found), as_json=as_json)
    if found.damage or any(each.damage for each in found.segments + found.snapshots):
        sys.exit(FAILED)


def _show_keys(read: Callable[[], Iterable[Item]], *, as_json: bool) -> None:
    if not as_json:
        click.echo()
    try:
        items = (item for item in read() if not is_hidden(item.key, b""))
        objects = ({"kind": "key", **item_fields(item)} for item in items)
        result = LongResult(partial(item_texts, b"", items), json_lines(objects))
        Output(as_json=as_json).show(result)
    except (BackupError, DamageError, MachineError) as error:
        _refuse(f"the keys can't be read: {error}", FAILED)


def _inspect_backup(path: Path, *, with_keys: bool, as_json: bool) -> None:
    """Check all of a backup, and print facts about it."""
    with ExitStack() as stack:
        try:
            backup = stack.enter_context(open_backup(source_at(path, lambda: sys.stdin.buffer)))
        except BackupError as error:
            if as_json:
                click.echo(
                    json.dumps({"kind": "backup", **dict.fromkeys(_FACTS), "error": str(error)})
                )
            _refuse(str(error), FAILED)
        if (etcd := backup.facts.etcd) is None:
            try:
                _show_facts(backup, as_json=as_json)
            except BackupError as error:
                _refuse(str(error), FAILED)
        elif as_json:
            click.echo(json.dumps(_etcd_object(backup.facts, etcd)))
        else:
            click.echo("\n".join(_etcd_lines(backup.facts, etcd)))
        if with_keys:
            _show_keys(partial(items_of, backup), as_json=as_json)
    if etcd is not None and etcd.refusal:
        _refuse(etcd.refusal, FAILED)


def _etcd_object(facts: BackupFacts, etcd: EtcdFacts) -> dict[str, Any]:
    return {
        "kind": "etcd_snapshot",
        "etcd_version": facts.made_by or None,
        "has_checksum": etcd.has_checksum,
        "size_bytes": facts.size_bytes,
        "revision": facts.revision,
        "keys": facts.keys,
        "data_memory_bytes": facts.memory_bytes,
        "leases": facts.leases,
        "keys_with_lease": etcd.keys_with_lease,
        "keys_with_missing_lease": etcd.keys_with_missing_lease,
        "not_restored": {
            "earlier_changes": etcd.earlier_changes,
            "is_auth_enabled": etcd.is_auth_enabled,
            "users": etcd.users,
            "roles": etcd.roles,
            "members": etcd.members,
            "alarms": etcd.alarms,
        },
        "warnings": etcd.warnings,
        "error": etcd.refusal or None,
    }


def _etcd_lines(facts: BackupFacts, etcd: EtcdFacts) -> list[str]:
    checksum = "checksum correct" if etcd.has_checksum else "no checksum"
    lines = [
        f"snapshot     of etcd {facts.made_by or '3'}; {checksum}; {facts.size_text}",
        f"revision     {facts.revision}",
        f"memory       {size_text(facts.memory_bytes)} of each replica's data limit",
    ]
    if facts.leases:
        leases = f"{facts.leases:,} with {counted(etcd.keys_with_lease)}"
        lines.append(f"leases       {leases}; a restore starts their time again")
    left_out = {
        "earlier values and deletions": etcd.earlier_changes,
        "members": etcd.members,
        "authentication": "enabled" if etcd.is_auth_enabled else "",
        "users": ", ".join(etcd.users),
        "roles": ", ".join(etcd.roles),
        "alarms": ", ".join(etcd.alarms),
    }
    lines += [f"not restored {what}: {found}" for what, found in left_out.items() if found]
    return lines + _warning_lines(etcd.warnings)


def _warning_lines(warnings: Iterable[str]) -> list[str]:
    return [line for warning in warnings for line in _wrapped("warning", warning)]


def _wrapped(label: str, text: str) -> list[str]:
    indent = f"{label:<13}"
    return wrap(text, 80, initial_indent=indent, subsequent_indent=" " * 13, break_on_hyphens=False)


def _lease_lines(backup: CheckedBackup) -> list[str]:
    leased = ChangeCount("")
    for taken in backup.slices():
        if isinstance(taken, RecordsSlice):
            leased.add_all([key for key, _ in leased_keys(*taken)])
    text = f"{backup.facts.leases:,}"
    if leased.keys:
        text += (
            f" with {leased.amount}: {leased.names}. In their own cluster, a restore leaves these"
            " keys out, unless you use --leases backup."
        )
    return _wrapped("leases", text)


def _show_facts(backup: CheckedBackup, *, as_json: bool) -> None:
    facts, warnings, changes = backup.facts, backup.facts.data_warnings, None
    try:
        changes = default_plan(backup).changes
    except BackupError as error:  # the file is intact, and options can make it restorable
        warnings.append(str(error))
    left_out = changes.left_out if changes else []
    cluster_id = facts.cluster.cluster_id.hex()
    dropped = facts.dropped_keys
    values = (
        cluster_id,
        facts.cluster.epoch,
        facts.index,
        facts.term,
        facts.keys,
        facts.size_bytes,
        facts.made_at,
        facts.made_by,
        facts.leased_keys,
        facts.latest_token,
        facts.revision,
        facts.leases,
        dropped,
        facts.from_member or None,
        [one.fields() for one in left_out] if changes else None,
    )
    if as_json:
        click.echo(json.dumps({"kind": "backup", **dict(zip(_FACTS, values, strict=True))}))
        return
    click.echo(f"backup       complete; {facts.size_text}")
    click.echo(f"made         {facts.made_at}, by raftudp {facts.made_by}")
    click.echo(f"cluster      {cluster_id}, recovery epoch {facts.cluster.epoch}")
    click.echo(f"data         up to index {facts.index}, term {facts.term}")
    click.echo(f"revision     {facts.revision}")
    if facts.leases:
        click.echo("\n".join(_lease_lines(backup)))
    if expiring := facts.leased_keys - dropped:
        click.echo(f"time to live {counted(expiring)}; a restore starts their time again")
    if changes and changes.tokens.added:
        names = names_in(changes.tokens.added, TOKEN_RECORD_PREFIX)
        click.echo("\n".join(_wrapped("tokens", f"{names}; a restore replaces today's")))
    for one in left_out:
        text = f"{one.what}: {one.names}. {one.reason.explanation}"
        click.echo("\n".join(_wrapped("not restored", text)))
    if facts.latest_token:
        click.echo(f"locks        latest token {facts.latest_token}")
    for line in _warning_lines(warnings):
        click.echo(line)


def _refuse(text: str, status: int) -> NoReturn:
    click.echo(f"raftudp inspect: {text}", err=True)
    sys.exit(status)


def _objects(found: Inspection) -> list[dict[str, Any]]:
    """One object for the directory, then one for each segment and snapshot."""
    log, hard_state = found.log, found.hard_state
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
        "at_a_start": "blank" if cluster is None or found.damage is not None else "resumes",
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
            "damage": each.damage,
        }
        for each in found.segments
    ]
    snapshots = [{"kind": "snapshot", **each._asdict()} for each in found.snapshots]
    return [directory, *segments, *snapshots]


def _lines(found: Inspection, set_aside: Path | None) -> list[str]:
    """The text for people, at most 80 columns wide except for damage. `set_aside`: the folder, if
    its files were set aside.
    """
    facts = _objects(found)[0]
    lines = [f"server       {found.server or 'none: no replica has used this directory'}"]
    if facts["cluster_id"] is not None:
        lines += [
            f"instance     {facts['incarnation']}",
            f"cluster      {facts['cluster_id']}, recovery epoch {facts['epoch']}",
            f"term         {facts['term']}, voted for {facts['voted_for'] or 'nobody'}",
            f"snapshot     up to {facts['snapshot_index']}",
            f"log          up to {facts['last_log_index']}, feature level {found.level}",
        ]
    at_start = {
        "blank": "starts empty, and gets the data from the other replicas",
        "resumes": "continues with this data",
    }
    if set_aside is None:
        lines.append(f"next start   {at_start[facts['at_a_start']]}")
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
    state = each.damage or ("last write incomplete" if each.is_torn else "complete")
    if each.is_unannounced and each.damage is None:
        state = "removed at next start"
    numbers = [each.first_index, each.last_index, each.last_term]
    first, last, term = ["-" if number is None else str(number) for number in numbers]
    return f"{each.name:<18} {each.records:>8} {first:>10} {last:>10} {term:>6}  {state}"


def _snapshot_line(each: SnapshotFacts) -> str:
    term = "-" if each.term is None else str(each.term)
    state = each.damage or "complete"
    return f"{each.name:<30} {each.keys:>9} {each.size_bytes:>12} {term:>6}  {state}"
