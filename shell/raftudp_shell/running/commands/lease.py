"""`lease`: grant, renew, revoke, show and list the leases that keys can share."""

import os
import shlex
from collections.abc import Iterable
from contextlib import ExitStack, suppress
from itertools import chain
from typing import Final

from raftudp.client.calls import lease_seconds
from raftudp.client.inspection.json_fields import (
    JsonObject,
    lease_fields,
    lease_text,
    text_or_base64,
)
from raftudp.client.keys.types import LeaseInfo
from raftudp.client.requests import ConditionalChange
from raftudp.common.clock import boot_us
from raftudp.common.durations import parse_duration
from raftudp.errors import ClientError, LeaseNotFound, NotDone, with_reason
from raftudp_shell.parsing.arguments import CommandCall, WrongUsage
from raftudp_shell.parsing.texts import counted, text_of, visible
from raftudp_shell.printing.command_results import (
    CommandOutcome,
    CommandResult,
    FailedCommand,
    LongResult,
    TableLayout,
)
from raftudp_shell.printing.long_results import joined, json_lines
from raftudp_shell.running.context import CommandCode, CommandContext
from raftudp_shell.running.lifetimes import naming_lease, time_left_text, typed_lease

PARENT_CHECK_S: Final = 1.0
LAST_ATTEMPT_S: Final = 1.0
"""Timeout of the one extra renewal that `lease keep-alive` tries after it has missed the lease's
deadline. The lease may still exist then, because a change of leader extends it.
"""
_NO_TIMES: Final = {"ttl_s": None, "left_s": None}
"""The JSON fields for the times of a lease, after an error."""


def run(context: CommandContext) -> CommandResult:
    """Run `lease list` or `lease`, which lists the IDs of all leases."""
    ids = list(map(lease_text, context.client.leases()))

    def texts(layout: TableLayout) -> Iterable[str]:
        is_explained = layout.is_terminal and not ids
        return ["there are no leases\n"] if is_explained else joined(f"{one}\n" for one in ids)

    objects = ({"lease": one} for one in ids)
    context.show(LongResult(texts, json_lines(objects)))
    return CommandResult()


def grant(context: CommandContext, duration: str, *, raw: bool = False) -> CommandResult:
    """Run `lease grant TIME [--raw]`, which creates a lease."""
    try:
        ttl_s = lease_seconds(parse_duration(duration), duration)
    except ValueError as error:
        raise WrongUsage(str(error)) from None

    lease = context.client.grant_lease(ttl_s)
    text = lease_text(lease.id) if raw else None
    return _done(context, lease, text)


def run_program(context: CommandContext, *command: str, ttl: str | None = None) -> CommandResult:
    """Refuse `lease run` inside the shell. The command is implemented in
    raftudp/cli/lease_run.py.
    """
    options = ["--ttl", ttl] if ttl else []
    words = shlex.join([*options, "--", *command])
    raise WrongUsage(
        "this shell can't run programs. In a terminal or a script, run:\n"
        f"{context.in_terminal()} lease run {words}"
    )


def renew(context: CommandContext, lease: str) -> CommandResult:
    """Run `lease renew ID`, which restarts the lease's timer."""
    with naming_lease(context, lease):
        return _done(context, context.client.renew_lease(typed_lease(lease)))


def keep_alive(context: CommandContext, lease: str) -> CommandResult:
    """Run `lease keep-alive ID`, which renews a lease until the command is interrupted or the lease
    is lost.
    """
    from raftudp.client.keys.leases import validity_of

    parent = os.getppid()
    client = context.client
    with naming_lease(context, lease), ExitStack() as block:
        kept = block.enter_context(client.keep_lease_alive(typed_lease(lease)))
        text = f"keeping the lease {lease_text(kept.id)} alive, until Ctrl-C"
        renewed = LeaseInfo(kept.id, kept.ttl, left_s=kept.ttl, keys=(), revision=0)
        context.show(_done(context, renewed, text))

        while True:
            is_lost = kept.lost.wait(PARENT_CHECK_S)
            if parent and parent != os.getppid():
                parent = 0
                _warn_of_ended_parent(kept.id)
            if not is_lost:
                continue

            if boot_us() < validity_of(kept).until_us:  # the lease was revoked
                kept.check()
            block.close()
            try:
                kept = block.enter_context(client.keep_lease_alive(kept, timeout=LAST_ATTEMPT_S))
            except LeaseNotFound:
                raise
            except ClientError as error:
                lost = f"the lease {lease_text(kept.id)} was not renewed in time, and may end: "
                raise with_reason(NotDone(lost), error) from error


def _warn_of_ended_parent(lease: int) -> None:
    text = (
        f"Warning: process {os.getpid()} still renews the lease {lease_text(lease)}, although its"
        " parent has ended. For a lease that ends with a program, use 'raftudp lease run'.\n"
    )
    with suppress(OSError):  # the terminal may be gone too, and that must not end the renewals
        os.write(2, text.encode())


def _done(context: CommandContext, lease: LeaseInfo, text: str | None = None) -> CommandResult:
    usual = f"done: the lease {lease_text(lease.id)} ends in {time_left_text(lease.ttl)}"
    fields = {
        "operation": " ".join(context.words),
        **lease_fields(lease),
        "outcome": CommandOutcome.DONE,
    }
    return CommandResult(text or f"{usual}, unless it is renewed", [fields])


def revoke(context: CommandContext, lease: str, *, yes: bool = False) -> CommandResult:
    """Run `lease revoke ID [--yes]`, which ends a lease and deletes its keys. Like `del --prefix`,
    it asks for confirmation only at a terminal.
    """
    lease_id = typed_lease(lease)
    with naming_lease(context, lease):
        if context.ask is not None and not yes:
            _confirm(context, context.client.lease_info(lease_id, keys=True))
        revision = context.client.revoke_lease(lease_id)

    name = lease_text(lease_id)
    text = f"done: the lease {name} is revoked, and its keys are deleted  (revision {revision})"
    fields = {
        "operation": "lease revoke",
        "lease": name,
        "revision": revision,
        "outcome": CommandOutcome.DONE,
    }
    return CommandResult(text, [fields])


def _confirm(context: CommandContext, lease: LeaseInfo) -> None:
    from raftudp_shell.running.many_changes import summary

    deletions = [ConditionalChange(key, b"", None) for key in lease.keys]
    if deletions:
        preview = summary("This will change the cluster:", deletions)
        context.confirm(preview, command=None, is_given=False)


def show(context: CommandContext, lease: str) -> CommandResult:
    """Run `lease show ID`, which shows a lease's remaining time and its keys."""
    with naming_lease(context, lease):
        info = context.client.lease_info(typed_lease(lease), keys=True)

    head = (
        f"lease {lease_text(info.id)}: granted for {time_left_text(info.ttl)}, ends in"
        f" {time_left_text(int(info.left_s))}, has {counted(len(info.keys))}\n"
    )
    key_lines = (f"{visible(text_of(key))}\n" for key in info.keys)
    lines = joined(chain([head], key_lines))

    fields = {**lease_fields(info), "keys": list(map(text_or_base64, info.keys))}
    context.show(LongResult(lambda _: lines, json_lines([fields])))
    return CommandResult()


def _check_grant(_call: CommandCall) -> str:
    """Return the command that shows whether an interrupted `lease grant` has created a lease."""
    return "lease list"


def _check_revoke(call: CommandCall) -> str:
    """Return the command that shows whether an interrupted `lease revoke` has ended the lease."""
    return f"lease show {call.values[0]}"


def _failed_list(_failed: FailedCommand) -> JsonObject:
    return {"lease": None}


def _failed_show(failed: FailedCommand) -> JsonObject:
    return {"lease": failed.argument(0), **_NO_TIMES, "keys": None}


def _failed_grant(failed: FailedCommand) -> JsonObject:
    return {"operation": "lease grant", "lease": None, **_NO_TIMES, "outcome": failed.outcome}


def _failed_revoke(failed: FailedCommand) -> JsonObject:
    return {
        "operation": "lease revoke",
        "lease": failed.argument(0),
        "revision": None,
        "outcome": failed.outcome,
    }


def _failed_renewal(failed: FailedCommand) -> JsonObject:
    """Return the JSON fields for a failed `lease renew`, `lease keep-alive` or `lease run`."""
    return {
        "operation": " ".join(failed.words),
        "lease": failed.argument(0),
        **_NO_TIMES,
        "outcome": failed.outcome,
    }


LIST = CommandCode(run, _failed_list)
SHOW = CommandCode(show, _failed_show)
GRANT = CommandCode(grant, _failed_grant, _check_grant)
RENEW = CommandCode(renew, _failed_renewal)
KEEP_ALIVE = CommandCode(keep_alive, _failed_renewal)
REVOKE = CommandCode(revoke, _failed_revoke, _check_revoke)
RUN_PROGRAM = CommandCode(run_program, _failed_renewal)
