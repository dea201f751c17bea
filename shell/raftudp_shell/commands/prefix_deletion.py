"""`del --prefix`: delete all keys that begin with a prefix."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from raftudp.client.requests import ConditionalChange
from raftudp.errors import NotDone, OutcomeUnknown
from raftudp.limits import RESERVED_PREFIX
from raftudp_shell.command_results import DONE, CommandResult, submit_fields
from raftudp_shell.context import CommandContext
from raftudp_shell.long_results import KeyPages
from raftudp_shell.many_changes import make_changes, summary
from raftudp_shell.reserved_keys import is_protected
from raftudp_shell.texts import counted

UNUSED_PREFIX: Final = RESERVED_PREFIX + b"unused/"
SUPPORT_TIMEOUT_S: Final = 3.0
"""How long to wait for members whose version is not known."""


def delete_prefix(context: CommandContext, prefix: bytes, *, is_confirmed: bool) -> CommandResult:
    """A script must confirm only the empty prefix, which may be a variable that is not set."""
    has_keys = any(_deletions(context, prefix))
    if has_keys and (context.ask is not None or not prefix):
        head = "This will change the cluster:" if prefix else "An empty prefix means all keys:"
        context.confirm(summary(head, _deletions(context, prefix)), None, is_given=is_confirmed)
    deleted: int | None = 0
    if has_keys and _has_one_command(context):
        deleted = context.client.delete_prefix(prefix, timeout=context.timeout_s).deleted
    elif has_keys:
        context.say("A member is down or has an old version, so the keys are deleted one by one.")
        changes = list(_deletions(context, prefix))
        make_changes(context, changes, len(changes))
        deleted = len(changes)
    fields = submit_fields("delete", prefix, None, None, DONE)
    fields |= {"found": deleted != 0, "deleted": deleted}
    keys = "the keys were" if deleted is None else counted(deleted)
    return CommandResult(f"done: {keys} deleted", [fields])


def _deletions(context: CommandContext, prefix: bytes) -> Iterator[ConditionalChange]:
    for item in KeyPages(context.client, prefix, is_one_moment=False):
        if not is_protected(item.key, prefix):
            yield ConditionalChange(item.key, item.value, None)


def _has_one_command(context: CommandContext) -> bool:
    """Whether the cluster can delete a prefix. Its first use needs all members. The test deletes
    nothing, so it can have a short timeout.
    """
    try:
        with suppress(OutcomeUnknown):  # it was sent, so the cluster has the feature level
            timeout_s = min(context.timeout_s, SUPPORT_TIMEOUT_S)
            context.client.delete_prefix(UNUSED_PREFIX, timeout=timeout_s)
    except NotDone:
        return False
    return True
