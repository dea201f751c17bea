"""`expire`: give a key a new time to live, and keep its value and revision."""

from typing import assert_never

from raftudp.client.inspection.json_fields import JsonObject, lease_text
from raftudp.client.renewing import NotRenewable, Obstacle
from raftudp.errors import NotDone
from raftudp_shell.parsing.arguments import CommandCall
from raftudp_shell.parsing.texts import bytes_of, typed_keys, visible
from raftudp_shell.printing.command_results import (
    CommandOutcome,
    CommandResult,
    ExitStatus,
    FailedCommand,
    Operation,
    Unwrapped,
    submit_fields,
)
from raftudp_shell.running.context import CommandCode, CommandContext
from raftudp_shell.running.lifetimes import ttl_text, typed_ttl


def run(context: CommandContext, key: str, time: str) -> CommandResult:
    """Run `expire KEY TIME`, which gives a key that expires a new time to live."""
    ttl_s = typed_ttl(time, "TIME")
    try:
        renewed = context.client.renew(bytes_of(key), ttl=ttl_s)
    except NotRenewable as refusal:
        reason = _why_not_renewable(context, refusal)
        raise NotDone(f"not done: {visible(key)} {reason}") from None

    if not renewed:
        text = Unwrapped(f"not done: {key} is absent. It may have expired")
        fields = _fields(key, CommandOutcome.NOT_DONE)
        return CommandResult(text, [fields], ExitStatus.FAILED, is_unmet_condition=True)

    text = Unwrapped(f"done: {key} has a time to live of {ttl_text(ttl_s)}, from now")
    return CommandResult(text, [_fields(key, CommandOutcome.DONE)])


def _why_not_renewable(context: CommandContext, refusal: NotRenewable) -> str:
    """Return the reason and advice that follow the key in an error of `expire`."""
    match refusal.obstacle:
        case Obstacle.PERMANENT:
            return "never expires. To change that, write it with 'put KEY VALUE --ttl TIME'"
        case Obstacle.LEASE:
            command = context.to_copy(f"lease renew {lease_text(refusal.lease)}")
            return f"ends with its lease. To restart the timer of the lease, run:\n{command}"
        case Obstacle.LOCK:
            return "is a lock, which only its holder renews. To free it, use 'unlock'"
        case Obstacle.RESERVED:
            return "is reserved for raftudp. Use another key"
        case _:
            assert_never(refusal.obstacle)


def command_to_check(call: CommandCall) -> str:
    """Return the command that shows the key's time left."""
    return f"get --ttl {typed_keys(bytes_of(call.values[0]))}"


def failed_fields(failed: FailedCommand) -> JsonObject:
    """Return the JSON fields for a failed `expire` command."""
    return _fields(failed.argument(0), failed.outcome)


def _fields(key: str | None, outcome: CommandOutcome) -> JsonObject:
    name = None if key is None else bytes_of(key)
    return submit_fields(Operation.EXPIRE, name, None, None, outcome)


EXPIRE = CommandCode(run, failed_fields, command_to_check)
