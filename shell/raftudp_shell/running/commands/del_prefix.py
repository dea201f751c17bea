"""`del --prefix`: delete all keys that begin with a prefix."""

from collections.abc import Iterator

from raftudp.client.client_base import keyspace_of
from raftudp.client.coroutines import blocking
from raftudp.client.requests import ConditionalChange
from raftudp.errors import NotDone
from raftudp_shell.parsing.texts import counted
from raftudp_shell.printing.command_results import (
    CommandOutcome,
    CommandResult,
    Operation,
    submit_fields,
)
from raftudp_shell.printing.long_results import KeyPages
from raftudp_shell.printing.reserved_keys import is_protected
from raftudp_shell.running.context import CommandContext
from raftudp_shell.running.many_changes import summary


def delete_prefix(context: CommandContext, prefix: bytes, *, is_confirmed: bool) -> CommandResult:
    """Delete all keys that begin with `prefix`.

    At a terminal, the user must confirm. A script needs --yes only for the empty prefix, which may
    come from an unset variable.
    """
    pages = KeyPages(context.client, prefix, is_one_moment=False)
    has_keys = any(_deletions(pages, prefix))
    if has_keys and not is_confirmed and (context.ask is not None or not prefix):
        head = "This will change the cluster:" if prefix else "An empty prefix means all keys:"
        preview = summary(head, _deletions(pages, prefix))
        _require_same_data(context, pages.revision)
        context.confirm(preview, None, is_given=False)
        _require_same_data(context, pages.revision)

    deleted: int | None = 0
    if has_keys:
        deleted = context.client.delete_prefix(prefix, timeout=context.timeout_s).deleted

    fields = submit_fields(Operation.DELETE, prefix, None, None, CommandOutcome.DONE)
    fields |= {"found": deleted != 0, "deleted": deleted}
    keys = "the keys were" if deleted is None else counted(deleted)
    return CommandResult(f"done: {keys} deleted", [fields])


def _require_same_data(context: CommandContext, since: int) -> None:
    if blocking(keyspace_of(context.client).was_replaced(since, timeout=context.timeout_s)):
        raise NotDone(
            "nothing was deleted: the cluster was restored or recovered during the preview. Run the"
            " command again"
        )


def _deletions(pages: KeyPages, prefix: bytes) -> Iterator[ConditionalChange]:
    for item in pages:
        if not is_protected(item.key, prefix):
            yield ConditionalChange(item.key, item.value, None)
