"""`del --prefix`: delete all keys that begin with a prefix."""

from __future__ import annotations

from collections.abc import Iterator

from raftudp.client.requests import ConditionalChange
from raftudp_shell.command_results import DONE, CommandResult, submit_fields
from raftudp_shell.context import CommandContext
from raftudp_shell.long_results import KeyPages
from raftudp_shell.many_changes import summary
from raftudp_shell.reserved_keys import is_protected
from raftudp_shell.texts import counted


def delete_prefix(context: CommandContext, prefix: bytes, *, is_confirmed: bool) -> CommandResult:
    """A script must confirm only the empty prefix, which may be a variable that is not set."""
    has_keys = any(_deletions(context, prefix))
    if has_keys and (context.ask is not None or not prefix):
        head = "This will change the cluster:" if prefix else "An empty prefix means all keys:"
        context.confirm(summary(head, _deletions(context, prefix)), None, is_given=is_confirmed)
    deleted: int | None = 0
    if has_keys:
        deleted = context.client.delete_prefix(prefix, timeout=context.timeout_s).deleted
    fields = submit_fields("delete", prefix, None, None, DONE)
    fields |= {"found": deleted != 0, "deleted": deleted}
    keys = "the keys were" if deleted is None else counted(deleted)
    return CommandResult(f"done: {keys} deleted", [fields])


def _deletions(context: CommandContext, prefix: bytes) -> Iterator[ConditionalChange]:
    for item in KeyPages(context.client, prefix, is_one_moment=False):
        if not is_protected(item.key, prefix):
            yield ConditionalChange(item.key, item.value, None)
