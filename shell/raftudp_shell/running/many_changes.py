"""Summarises changes to many keys for a confirmation, and makes the changes of `import`."""

from collections.abc import Iterable
from typing import Final

from raftudp.client import many_keys
from raftudp.client.requests import ConditionalChange
from raftudp.errors import ClientError, OutcomeUnknown
from raftudp.operations.administration.change_counts import ChangeCount, count_changes
from raftudp_shell.parsing.texts import counted, text_of, visible
from raftudp_shell.running.context import CommandContext
from raftudp_shell.running.servers import NO_REQUEST_ID

TELL_CHANGES: Final = 20_000
"""The number of keys that `import` writes between two progress messages."""


def summary(head: str, changes: Iterable[ConditionalChange]) -> str:
    """Return `head`, followed by the numbers of added, changed and deleted keys, with examples."""
    return summary_of_counts(head, *count_changes(changes))


def summary_of_counts(head: str, *kinds: ChangeCount) -> str:
    """Like `summary`, for changes that were counted already."""
    return "\n".join((head, *(visible(f"- {kind}") for kind in kinds if kind.keys)))


def make_changes(context: CommandContext, changes: Iterable[ConditionalChange], count: int) -> None:
    """Apply the `count` changes. Each is made only if its key still has the value that was read
    when the change was planned.

    Raises `OutcomeUnknown` unless all changes were made.
    """
    made = 0
    kept: list[bytes] = []

    def incomplete(reason: str, advice: str) -> OutcomeUnknown:
        return OutcomeUnknown(
            f"incomplete: {made:,} of {count:,} changes are confirmed. {reason}\n{advice}",
            NO_REQUEST_ID,
        )

    try:
        for change, instead in many_keys.change_all(
            context.client, changes, timeout=context.timeout_s
        ):
            if instead is not None:
                kept.append(change.key)
            elif (made := made + 1) % TELL_CHANGES == 0 and context.shows_routine:
                context.say(f"{made:,} of {count:,} changes")
    except ClientError as error:
        raise incomplete(
            f"One change failed: {error}",
            "When the cause is corrected, run the same command again to continue.",
        ) from error
    if kept:
        raise incomplete(
            f"Other clients changed {counted(len(kept))} at the same time, for example"
            f" {visible(text_of(kept[0]))}. Their values were kept.",
            "To change them too, run the same command again.",
        )
