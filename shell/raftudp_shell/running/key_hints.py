"""Hints for a user who names a folder or a pattern, where a key or a prefix is expected."""

from contextlib import suppress

from raftudp.errors import ClientError
from raftudp_shell.parsing.texts import text_of, typed_keys, visible
from raftudp_shell.printing.reserved_keys import is_protected
from raftudp_shell.running.context import CommandContext

HINT_TIMEOUT_S = 2.0
"""Timeout of the request that checks whether keys exist below a prefix, in order to suggest the
command for that prefix. After a timeout, nothing is suggested.
"""


def looks_like_folder(key: bytes) -> bool:
    """Whether a key ends like a folder or a pattern, as in `app/` and `app/*`."""
    return key.endswith((b"/", b"*"))


def prefix_hint(context: CommandContext, absent: bytes, purpose: str, command: str) -> str | None:
    """Return a hint to run `command` on a prefix, if there are keys below the missing key `absent`;
    otherwise None. For example, `app`, `app/` and `app/*` all suggest `app/` if a key begins with
    `app/`. `purpose` is what the command does, such as "delete".
    """
    prefix = absent.rstrip(b"*") if looks_like_folder(absent) else absent + b"/"
    try:
        items = context.client.list(prefix, limit=1, timeout=HINT_TIMEOUT_S)
    except ClientError:  # the command itself has succeeded
        return None
    if not items or is_protected(items[0].key, prefix):
        return None

    star = "* is no wildcard here. " if absent.endswith(b"*") else ""
    which = f"all keys that begin with {visible(text_of(prefix))}" if prefix else "all keys"
    to_run = context.to_copy(f"{command} {typed_keys(prefix)}")
    return f"{star}To {purpose} {which}, run:\n{to_run}"


def star_hint(context: CommandContext, prefix: bytes, purpose: str, command: str) -> str | None:
    """Return a hint that `*` is not a wildcard, or None. The hint is given for a prefix such as
    `app/*` if no key begins with it literally, but keys exist below `app/`.
    """
    if not prefix.endswith(b"*"):
        return None
    with suppress(ClientError):
        if not context.client.list(prefix, limit=1, timeout=HINT_TIMEOUT_S):
            return prefix_hint(context, prefix, purpose, command)
    return None
