"""`get`, `put`, `del` and `submit compare`: the commands for one key."""

from __future__ import annotations

from raftudp.client.inspection.json_fields import JsonObject
from raftudp.common.durations import parse_duration
from raftudp_shell.arguments import CommandCall, WrongUsage
from raftudp_shell.command_results import (
    DONE,
    NOT_DONE,
    CommandResult,
    ExitStatus,
    FailedCommand,
    Unwrapped,
    submit_fields,
)
from raftudp_shell.context import CommandContext
from raftudp_shell.key_hints import looks_like_folder, prefix_hint
from raftudp_shell.lifetimes import MARGIN_NOTE, time_left_text
from raftudp_shell.reserved_keys import check_printable
from raftudp_shell.texts import (
    beginning_of,
    bytes_of,
    read_command,
    shown_value,
    typed_key,
    visible,
)
from raftudp_shell.value_files import read_value


def read(context: CommandContext, key: str, *, raw: str = "", ttl: str = "") -> CommandResult:
    """`submit read KEY [--raw] [--ttl]`."""
    check_printable(bytes_of(key))
    item = context.client.get(bytes_of(key))
    if item is None:
        fields = {**submit_fields("read", bytes_of(key), None, None, DONE), "found": False}
        text = f"{visible(key)} is absent"
        is_folder = looks_like_folder(bytes_of(key))
        hint = prefix_hint(context, bytes_of(key), "list", "ls") if is_folder else None
        if raw:
            return CommandResult(None, [fields], ExitStatus.FAILED, error=text, hint=hint)
        return CommandResult(Unwrapped(text), [fields], hint=hint)
    fields = submit_fields("read", *item, DONE)
    text = "" if raw else f"{key} = {shown_value(item.value)}  (revision {item.revision})"
    if ttl and (left_s := context.client.lifetime(item.key)) is not None:
        fields["left_s"] = round(left_s, 3)
        text += f"  (expires in {time_left_text(left_s)}; {MARGIN_NOTE})"
    return CommandResult(item.value if raw else Unwrapped(text), [{**fields, "found": True}])


def write(
    context: CommandContext,
    key: str,
    value: str = "",
    *,
    file: str | None = None,
    exact: str = "",
    new: str = "",
    ttl: str | None = None,
) -> CommandResult:
    """`submit write KEY VALUE [--new] [--ttl S]`, or with `--file FILE` in place of VALUE."""
    ttl_s = None if ttl is None else _seconds(ttl)
    data = given_value(context, value, file, exact)
    if not new:
        revision = context.client.put(bytes_of(key), data, ttl=ttl_s).revision
        return _written("write", key, data, revision)
    swapped = context.client.compare_and_set(bytes_of(key), None, data, ttl=ttl_s)
    if swapped.swapped:
        return _written("write", key, data, swapped.revision)
    return _not_written(context, "write", key, data, "exists already. To see its value")


def given_value(context: CommandContext, typed: str, file: str | None, exact: str) -> bytes:
    """The typed value, or that of `--file`."""
    if file is not None:
        return read_value(file, context.read_input, context.say, is_exact=bool(exact))
    if exact:
        raise WrongUsage("--exact needs --file: a typed value is always stored exactly")
    return bytes_of(typed)


def _seconds(text: str) -> float:
    try:
        return parse_duration(text)
    except ValueError as error:
        raise WrongUsage(f"--ttl: {error}") from None


def compare(context: CommandContext, key: str, old: str, new: str) -> CommandResult:
    """`submit compare KEY OLD NEW`."""
    swapped = context.client.compare_and_set(bytes_of(key), bytes_of(old), bytes_of(new))
    if swapped.swapped:
        return _written("compare", key, bytes_of(new), swapped.revision)
    reason = "is absent or has another value. To see it"
    return _not_written(context, "compare", key, bytes_of(new), reason)


def _written(operation: str, key: str, value: bytes, revision: int) -> CommandResult:
    text = Unwrapped(f"done: {key} = {beginning_of(value)}  (revision {revision})")
    return CommandResult(text, [submit_fields(operation, bytes_of(key), value, revision, DONE)])


def _not_written(
    context: CommandContext, operation: str, key: str, value: bytes, reason: str
) -> CommandResult:
    command = context.to_copy(read_command(bytes_of(key), context.words))
    text = f"not done: {key} {reason}, run: {command}"
    fields = submit_fields(operation, bytes_of(key), value, None, NOT_DONE)
    return CommandResult(Unwrapped(text), [fields], ExitStatus.FAILED)


def delete(context: CommandContext, key: str, *, prefix: str = "", yes: str = "") -> CommandResult:
    """`submit delete KEY [--prefix] [--yes]`."""
    if prefix:
        from raftudp_shell.commands.prefix_deletion import delete_prefix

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
    """The command that shows whether an interrupted one was executed."""
    key = bytes_of(call.values[0])
    if "prefix" in call.options:
        return f"ls {typed_key(key)}"
    return read_command(key, call.command.words)


def failed_fields(failed: FailedCommand) -> JsonObject:
    """The JSON fields after an error."""
    operation = failed.words[1] if len(failed.words) > 1 else None
    typed = {"write": failed.argument(1), "compare": failed.argument(2)}.get(operation or "")
    key, value = (None if text is None else bytes_of(text) for text in (failed.argument(0), typed))
    fields = submit_fields(operation, key, value, None, failed.outcome)
    return {**fields, "found": None} if operation in ("read", "delete") else fields
