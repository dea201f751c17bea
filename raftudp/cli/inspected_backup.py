"""What `raftudp inspect` shows for a backup, or a snapshot of etcd."""

import json
import sys
from collections.abc import Iterable
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from textwrap import wrap
from typing import Any, Final

import click

from raftudp.cli.inspected_keys import refuse, show_keys
from raftudp.common.program import FAILED
from raftudp.common.sizes import size_text
from raftudp.core.store.keys.records import leased_keys
from raftudp.core.store.keys.slices import RecordsSlice
from raftudp.errors import BackupError
from raftudp.limits import TOKEN_RECORD_PREFIX
from raftudp.operations.administration.backup_excerpt import BackupExcerpt, SliceNotes
from raftudp.operations.administration.backup_file import (
    BackupFacts,
    CheckedBackup,
    EtcdFacts,
    OwnBackup,
    items_of,
)
from raftudp.operations.administration.backup_formats import open_backup
from raftudp.operations.administration.backup_places import source_at
from raftudp.operations.administration.change_counts import ChangeCount
from raftudp.operations.administration.restore_plan import RestoreOptions, RestorePlanner
from raftudp.operations.administration.restored_tokens import names_in
from raftudp_shell.parsing.texts import counted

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
"""The names of the fields that `raftudp inspect --json` prints for a backup. Their values are null
for a damaged backup.
"""


def inspect_backup(path: Path, *, with_keys: bool, as_json: bool) -> None:
    """Check all of a backup, and print facts about it."""
    notes = SliceNotes()
    with ExitStack() as stack:
        try:
            source = source_at(path, lambda: sys.stdin.buffer)
            backup = stack.enter_context(open_backup(source, notes.see))
        except BackupError as error:
            if as_json:
                fields = {"kind": "backup", **dict.fromkeys(_FACTS), "error": str(error)}
                click.echo(json.dumps(fields))
            refuse(str(error), FAILED)

        if (etcd := backup.facts.etcd) is None:
            assert isinstance(backup, OwnBackup)
            try:
                _show_facts(BackupExcerpt(backup, notes), as_json=as_json)
            except BackupError as error:
                refuse(str(error), FAILED)
        elif as_json:
            click.echo(json.dumps(_etcd_object(backup.facts, etcd)))
        else:
            click.echo("\n".join(_etcd_lines(backup.facts, etcd)))

        if with_keys:
            show_keys(partial(items_of, backup), as_json=as_json)

    if etcd is not None and etcd.refusal:
        refuse(etcd.refusal, FAILED)


def _etcd_object(facts: BackupFacts, etcd: EtcdFacts) -> dict[str, Any]:
    return {
        "kind": "etcd_snapshot",
        "etcd_version": facts.made_by,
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
        "authentication": "enabled" if etcd.is_auth_enabled else None,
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
            keys = [key for key, _ in leased_keys(*taken)]
            leased.add_all(keys)

    text = f"{backup.facts.leases:,}"
    if leased.keys:
        text += (
            f" with {leased.amount}: {leased.names}. In their own cluster, a restore leaves these"
            " keys out, unless you use --leases backup."
        )
    return _wrapped("leases", text)


def _show_facts(backup: CheckedBackup, *, as_json: bool) -> None:
    facts = backup.facts
    warnings = backup.facts.data_warnings
    changes = None
    try:
        changes = RestorePlanner(backup, RestoreOptions(), facts.age_ms).plan(b"", None).changes
    except BackupError as error:  # the file is intact, and options can make it restorable
        warnings.append(str(error))

    left_out = changes.left_out if changes else []
    cluster_id = facts.cluster.cluster_id.hex()
    dropped = facts.dropped_keys
    left_out_fields = [one.fields() for one in left_out] if changes else None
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
        facts.from_member,
        left_out_fields,
    )

    if as_json:
        fields = dict(zip(_FACTS, values, strict=True))
        click.echo(json.dumps({"kind": "backup", **fields}))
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
