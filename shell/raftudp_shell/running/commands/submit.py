"""`get`, `put`, `del`, `increment` and `submit compare`: the commands for one key."""

from __future__ import annotations

import re
from contextlib import suppress
from typing import Any

from raftudp.client.inspection.json_fields import JsonObject, number_fields
from raftudp.errors import InvalidValue, KeyNotFound, NotDone
from raftudp_shell.parsing.arguments import CommandCall, WrongUsage, typed_revision
from raftudp_shell.parsing.texts import (
    beginning_of,
    bytes_of,
    read_command,
    shown_value,
    typed_key,
    visible,
)
from raftudp_shell.printing.command_results import (
    DONE,
    NOT_DONE,
    CommandResult,
    ExitStatus,
    FailedCommand,
    Unwrapped,
    submit_fields,
)
from raftudp_shell.printing.reserved_keys import check_printable
from raftudp_shell.running.context import CommandContext
from raftudp_shell.running.key_hints import looks_like_folder, prefix_hint
from raftudp_shell.running.lifetimes import expiry_hint, expiry_text, naming_lease, typed_lease
from raftudp_shell.running.value_files import read_value


def read(
    context: CommandContext,
    key: str,
    *,
    raw: str = "",
    ttl: str = "",
    revision: str | None = None,
    details: str = "",
) -> CommandResult:
    """Run `submit read KEY [--raw] [--ttl] [--revision N] [--details]`, which shows a key's
    value.
    """
    at = typed_revision(revision)
    if at and ttl:
        raise WrongUsage("give only one of --ttl and --revision: earlier times are not known")
    check_printable(bytes_of(key))

    item = context.client.get(bytes_of(key), revision=at)
    _, value, changed_at = item or (None, None, None)
    fields = submit_fields("read", bytes_of(key), value, changed_at, DONE)
    fields |= {**number_fields(item), "found": item is not None}

    if item is None:
        text = f"{visible(key)} {f'was absent at revision {at}' if at else 'is absent'}"
        is_folder = looks_like_folder(bytes_of(key))
        hint = prefix_hint(context, bytes_of(key), "list", "ls") if is_folder else None
        if raw:
            return CommandResult(None, [fields], ExitStatus.FAILED, error=text, hint=hint)
        return CommandResult(Unwrapped(text), [fields], hint=hint)

    numbers = f"revision {item.revision}"
    if details:
        lease = f"lease {fields['lease']}" if item.lease else "no lease"
        numbers += f", create revision {item.create_revision}, version {item.version}, {lease}"
    notes = f"  ({numbers})"
    if ttl and (left_s := context.client.lifetime(item.key)) is not None:
        fields["left_s"] = round(left_s, 3)
        notes += f"  ({expiry_text(context, item, left_s)})"

    if raw:
        return CommandResult(item.value, [fields])
    lines = _value_lines(context, key, item.value)
    lines[0] = f"{key} = {lines[0]}"
    lines[-1] += notes
    return CommandResult(
        list(map(Unwrapped, lines)) if lines[1:] else Unwrapped(lines[0]), [fields]
    )


def _value_lines(context: CommandContext, key: str, value: bytes) -> list[str]:
    """Format a value for `get`, normally as one line. At a terminal, JSON that does not fit beside
    its key is indented over several lines.
    """
    shown = shown_value(value)
    is_json_possible = context.is_terminal and value.lstrip().startswith((b"{", b"["))
    if is_json_possible and len(f"{key} = {shown}") > context.width():
        from raftudp_shell.printing.indented_json import indented_lines

        return indented_lines(value) or [shown]
    return [shown]


def write(
    context: CommandContext,
    key: str,
    value: str = "",
    *,
    file: str | None = None,
    exact: str = "",
    new: str = "",
    must_exist: str = "",
    ttl: str | None = None,
    lease: str | None = None,
    keep_lease: str = "",
) -> CommandResult:
    """Run `submit write KEY VALUE|--file FILE [--new] [--ttl TIME]`, which writes a key."""
    expiry = _expiry(ttl, lease, keep_lease)
    if new and must_exist:
        raise WrongUsage("give only one of --new and --must-exist")

    name = bytes_of(key)
    data = given_value(context, value, file, exact)
    hint = None if expiry or new else expiry_hint(context, name)
    # --keep-lease creates a key in a step of its own, to know that it has.
    condition: dict[str, Any] = {"must_exist": True} if must_exist or keep_lease else {}

    with naming_lease(context, lease):
        while True:
            if not new:
                with suppress(KeyNotFound):
                    revision = context.client.put(name, data, **expiry, **condition).revision
                    return _written("write", key, data, revision, hint)
            if must_exist:
                return _not_done("write", key, data, "is absent. It may have expired")
            if created := context.client.compare_and_set(name, None, data, **expiry):
                break
            if new:
                return _not_written(context, "write", key, data, "exists already. To see its value")

    if keep_lease:
        advice = "Use --lease or --ttl" if new else "To fail instead, add --must-exist"
        context.say(
            f"Warning: {visible(key)} was absent, so it had no lease to keep. It was created, and"
            f" never expires. {advice}."
        )
    return _written("write", key, data, created.revision, None)


def _expiry(ttl: str | None, lease: str | None, keep_lease: str) -> dict[str, Any]:
    """Convert --ttl, --lease or --keep-lease to a keyword argument for the client's write.

    The result is empty if none is given. Raises `WrongUsage` if several are.
    """
    are_given = (ttl is not None, lease is not None, bool(keep_lease))
    if are_given.count(True) > 1:
        raise WrongUsage("give only one of --ttl, --lease and --keep-lease")
    if ttl is not None:
        return {"ttl": _seconds(ttl)}
    if lease is not None:
        return {"lease": typed_lease(lease)}
    return {"keep_lease": True} if keep_lease else {}


def given_value(context: CommandContext, typed: str, file: str | None, exact: str) -> bytes:
    """Return the contents of `file` if `--file` was given, or else the typed value as bytes."""
    if file is not None:
        return read_value(
            file, context.read_input, context.say, context.release_terminal, is_exact=bool(exact)
        )
    if exact:
        raise WrongUsage("--exact needs --file: a typed value is always stored exactly")
    return bytes_of(typed)


def _seconds(text: str) -> float:
    from raftudp.common.durations import parse_duration

    try:
        return parse_duration(text)
    except ValueError as error:
        raise WrongUsage(f"--ttl: {error}") from None


def compare(
    context: CommandContext,
    key: str,
    old: str,
    new: str,
    *,
    lease: str | None = None,
    keep_lease: str = "",
) -> CommandResult:
    """Run `submit compare KEY OLD NEW [--lease ID] [--keep-lease]`, which writes NEW if the key's
    value is OLD.
    """
    name = bytes_of(key)
    expiry = _expiry(None, lease, keep_lease)
    hint = None if expiry else expiry_hint(context, name)
    with naming_lease(context, lease):
        swapped = context.client.compare_and_set(name, bytes_of(old), bytes_of(new), **expiry)
    if swapped.swapped:
        return _written("compare", key, bytes_of(new), swapped.revision, hint)
    reason = "is absent or has another value. To see it"
    return _not_written(context, "compare", key, bytes_of(new), reason)


def increment(
    context: CommandContext, key: str, by: str = "1", *, ttl: str | None = None, raw: str = ""
) -> CommandResult:
    """Run `increment KEY [BY] [--ttl TIME] [--raw]`, which adds BY to a counter."""
    if not re.fullmatch(r"[-+]?[0-9]{1,4000}", by):
        raise WrongUsage(f"BY is a whole number such as 5 or -1, not '{visible(by)}'")
    name = bytes_of(key)
    ttl_s = None if ttl is None else _seconds(ttl)
    try:
        number = context.client.increment(name, int(by), ttl=ttl_s)
    except InvalidValue:
        command = context.to_copy(f"get {typed_key(name)}")
        raise NotDone(
            f"not done: {visible(key)} is not a whole number. To see its value, run: {command}"
        ) from None
    fields = submit_fields("increment", name, b"%d" % number, None, DONE)
    return CommandResult(Unwrapped(str(number) if raw else f"done: {key} = {number}"), [fields])


def _written(
    operation: str, key: str, value: bytes, revision: int, hint: str | None
) -> CommandResult:
    text = Unwrapped(f"done: {key} = {beginning_of(value)}  (revision {revision})")
    fields = submit_fields(operation, bytes_of(key), value, revision, DONE)
    return CommandResult(text, [fields], hint=hint)


def _not_written(
    context: CommandContext, operation: str, key: str, value: bytes, reason: str
) -> CommandResult:
    command = context.to_copy(read_command(bytes_of(key), context.words))
    return _not_done(operation, key, value, f"{reason}, run: {command}")


def _not_done(operation: str, key: str, value: bytes, reason: str) -> CommandResult:
    text = f"not done: {key} {reason}"
    fields = submit_fields(operation, bytes_of(key), value, None, NOT_DONE)
    return CommandResult(Unwrapped(text), [fields], ExitStatus.FAILED)


def delete(context: CommandContext, key: str, *, prefix: str = "", yes: str = "") -> CommandResult:
    """Run `submit delete KEY [--prefix] [--yes]`, which deletes a key, or all keys with a
    prefix.
    """
    if prefix:
        from raftudp_shell.running.commands.del_prefix import delete_prefix

        result = delete_prefix(context, bytes_of(key), is_confirmed=bool(yes))
        if key.endswith("*") and not result.objects[0]["found"]:
            hint = prefix_hint(context, bytes_of(key), "delete", "del --prefix")
            return result._replace(hint=hint)
        return result
    deleted = context.client.delete(bytes_of(key))
    hint = None if deleted.found else prefix_hint(context, bytes_of(key), "delete", "del --prefix")
    if deleted.found:
        text = f"done: {key} is deleted  (revision {deleted.revision})"
    elif hint is not None:
        text = f"nothing was deleted: no key is named {key}"
    else:
        text = f"done: {key} was absent already"
    fields = submit_fields("delete", bytes_of(key), None, deleted.revision, DONE)
    return CommandResult(Unwrapped(text), [{**fields, "found": deleted.found}], hint=hint)


def command_to_check(call: CommandCall) -> str:
    """Return the command with which the user can check whether an interrupted change was made."""
    key = bytes_of(call.values[0])
    if "prefix" in call.options:
        return f"ls {typed_key(key)}"
    return read_command(key, call.command.words)


def failed_fields(failed: FailedCommand) -> JsonObject:
    """Return the JSON fields for a failed command on one key, such as `get` or `put`."""
    operation = None if failed.words in ((), ("submit",)) else failed.words[-1]
    typed = {"write": failed.argument(1), "compare": failed.argument(2)}.get(operation or "")
    key, value = (None if text is None else bytes_of(text) for text in (failed.argument(0), typed))
    fields = submit_fields(operation, key, value, None, failed.outcome)
    if operation == "read":
        fields |= number_fields(None)
    return {**fields, "found": None} if operation in ("read", "delete") else fields
