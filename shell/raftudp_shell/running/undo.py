"""Tells the user how to undo a change of many keys."""

from collections.abc import Callable
from typing import Final, NamedTuple

from raftudp.client import counting
from raftudp.client.client_base import state_of
from raftudp.client.coroutines import blocking
from raftudp.client.inspection.json_fields import JsonObject, text_or_base64
from raftudp.errors import ClientError, Compacted
from raftudp_shell.parsing.texts import typed_keys
from raftudp_shell.running.context import CommandContext
from raftudp_shell.running.signals import interrupted_only_once

CHECK_TIMEOUT_S: Final = 2.0
"""The timeout of each read after a change. It is short, because it may follow Ctrl-C."""
_CANNOT_BE_UNDONE: Final = (
    "This can't be undone with 'revert': the history does not reach back to before the change."
    " Only a backup has the earlier keys."
)
_END_IS_UNKNOWN: Final = (
    "The cluster has not told where this change ends, so the undo also takes back all later writes."
    " Check it with --dry-run."
)
_HAS_NO_AUTHOR: Final = "The undo also takes back what others wrote below its prefix meanwhile."


class Undo(NamedTuple):
    """How a change can be undone."""

    advice: str
    """The text for the user. If there is a command, it is the last line."""
    arguments: JsonObject | None
    """The JSON field `undo`, with the arguments of `revert --prefix`. None if it can't help."""


def undo_of(context: CommandContext, prefix: bytes, before: int, until: int | None) -> Undo:
    """Return how to undo the changes below `prefix` after the revision `before`, up to `until`.
    That is None if the end of the change is not known.
    """
    if _is_beyond_history(context, prefix, before):
        return Undo(_CANNOT_BE_UNDONE, None)

    command = f"revert --prefix {typed_keys(prefix)} {before}"
    if until is not None:
        command += f" --until {until}"

    advice = f"To undo this while the history has it, run:\n{context.to_copy(command)}"
    return Undo(advice, {"prefix": text_or_base64(prefix), "revision": before, "until": until})


def write_with_undo(context: CommandContext, prefix: bytes, write: Callable[[], None]) -> Undo:
    """Call `write`, which changes keys below `prefix` one by one, and return how to undo that. If
    it fails or is interrupted, the advice is printed at once.
    """
    before = context.client.read_page(prefix, limit=1).revision

    # A second Ctrl-C would end the wait for the writes in flight, and the undo would miss them.
    with interrupted_only_once():
        try:
            write()
            return _undo_since(context, prefix, before)
        except BaseException:
            context.say(_undo_since(context, prefix, before).advice)
            raise


def _undo_since(context: CommandContext, prefix: bytes, before: int) -> Undo:
    until = None
    warning = _HAS_NO_AUTHOR
    try:
        until = context.client.read_page(prefix, limit=1, timeout=CHECK_TIMEOUT_S).revision
    except ClientError:
        warning = _END_IS_UNKNOWN

    undo = undo_of(context, prefix, before, until)
    if undo.arguments is None:
        return undo
    return undo._replace(advice=f"{warning}\n{undo.advice}")


def _is_beyond_history(context: CommandContext, prefix: bytes, revision: int) -> bool:
    """Whether the leader says that it lacks some of the keys below `prefix` at `revision`."""
    client = context.client
    try:
        client.read_page(prefix, limit=1, revision=revision, timeout=CHECK_TIMEOUT_S)
        # A count passes all changes since the revision, and fails at the first without its value.
        blocking(counting.count(state_of(client), prefix, CHECK_TIMEOUT_S, revision=revision))
    except Compacted:
        return True
    except ClientError:
        return False  # the change is made, so this must not look like its failure
    return False
