"""`del --prefix`: delete all keys that begin with a prefix."""

from collections.abc import Iterator

from raftudp.client.requests import ConditionalChange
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
from raftudp_shell.running.many_changes import require_same_data, summary
from raftudp_shell.running.undo import undo_of


def delete_prefix(context: CommandContext, prefix: bytes, *, is_confirmed: bool) -> CommandResult:
    """Delete all keys that begin with `prefix`.

    At a terminal, the user must confirm. A script needs --yes only for the empty prefix, which may
    come from an unset variable.
    """
    pages = KeyPages(context.client, prefix, is_one_moment=False)
    has_keys = any(_deletions(pages, prefix))
    needs_confirmation = context.ask is not None or not prefix
    if has_keys and needs_confirmation and not is_confirmed:
        head = "This will change the cluster:" if prefix else "An empty prefix means all keys:"
        preview = summary(head, _deletions(pages, prefix))
        require_same_data(context, pages.revision)
        context.confirm(preview, command=None, is_given=False)
        require_same_data(context, pages.revision)

    fields = submit_fields(Operation.DELETE, prefix, None, None, CommandOutcome.DONE)
    fields |= {"found": False, "deleted": 0, "undo": None}
    if not has_keys:
        return CommandResult(f"done: {counted(0)} deleted", [fields])

    deleted, revision = context.client.delete_prefix(prefix, timeout=context.timeout_s)
    fields |= {"found": deleted != 0, "deleted": deleted}
    keys = "the keys were" if deleted is None else counted(deleted)
    result = CommandResult(f"done: {keys} deleted", [fields])
    if deleted == 0 or is_protected(prefix, b""):  # a revert leaves locks and tokens alone
        return result

    undo = undo_of(context, prefix, revision - 1, revision)
    fields["undo"] = undo.arguments
    return result._replace(hint=undo.advice)


def _deletions(pages: KeyPages, prefix: bytes) -> Iterator[ConditionalChange]:
    for item in pages:
        if not is_protected(item.key, prefix):
            yield ConditionalChange(item.key, item.value, None)
