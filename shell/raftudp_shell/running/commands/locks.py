"""`locks` and `unlock`: who holds which lock, and how to free one."""

from collections.abc import Iterable, Iterator
from itertools import batched, chain
from typing import Final, NamedTuple

from raftudp.client.inspection.json_fields import JsonObject, lock_fields, text_or_base64
from raftudp.client.locks.lock_progress import LOCK_PREFIX, Holder, holder_of, key_of
from raftudp.errors import NotDone
from raftudp_shell.parsing.arguments import CommandCall
from raftudp_shell.parsing.texts import bytes_of, text_of, typed_keys, visible
from raftudp_shell.printing.command_results import (
    CommandOutcome,
    CommandResult,
    FailedCommand,
    LongResult,
    TableLayout,
    Unwrapped,
)
from raftudp_shell.printing.item_table import ItemRow, table_texts
from raftudp_shell.printing.long_results import KeyPages, json_lines
from raftudp_shell.running.context import CommandCode, CommandContext
from raftudp_shell.running.lifetimes import time_left_text

LOCKS_AT_A_TIME: Final = 1_000
_ENDS_IN: Final = "ENDS IN"
_NOTE: Final = (
    "ENDS IN includes a hold (--hold), and grows when the holder renews the lock.\n"
    "'unlock NAME' frees a lock now.\n"
)


class _HeldLock(NamedTuple):
    name: bytes
    holder: Holder
    left_s: float | None
    """Seconds until the lock ends if nobody renews it, or None if that is not known."""

    @property
    def fields(self) -> JsonObject:
        left_s = None if self.left_s is None else round(self.left_s, 3)
        return {**lock_fields(self.name, self.holder), "left_s": left_s}

    @property
    def row(self) -> ItemRow:
        left = "-" if self.left_s is None else time_left_text(self.left_s)
        numbers = f"{self.holder.token}  {left:>{len(_ENDS_IN)}}"
        return visible(text_of(self.name)), visible(self.holder.owner), numbers


def run(context: CommandContext) -> CommandResult:
    """Run `locks`, which lists the locks and their holders."""
    items = KeyPages(context.client, LOCK_PREFIX, is_one_moment=False)
    holders = ((item.key, holder) for item in items if (holder := holder_of(item)) is not None)
    locks = _with_times(context, holders)

    def texts(layout: TableLayout) -> Iterable[str]:
        rows = (lock.row for lock in locks)
        first = next(rows, None)
        if first is None:
            return ["nobody holds a lock\n"]

        titles = ("LOCK", "HOLDER", f"TOKEN  {_ENDS_IN}")
        table = table_texts(titles, chain([first], rows), layout)
        notes = [_NOTE] if layout.is_terminal else []
        return chain(table, notes)

    objects = (lock.fields for lock in locks)
    context.show(LongResult(texts, json_lines(objects)))
    return CommandResult()


def _with_times(
    context: CommandContext, holders: Iterator[tuple[bytes, Holder]]
) -> Iterator[_HeldLock]:
    for some in map(dict, batched(holders, LOCKS_AT_A_TIME, strict=False)):
        times = dict(context.client.lifetimes(some))
        for key, holder in some.items():
            yield _HeldLock(key.removeprefix(LOCK_PREFIX), holder, times.get(key))


def unlock(context: CommandContext, name: str, *, yes: bool = False) -> CommandResult:
    """Run `unlock NAME [--yes]`, which releases another client's lock after confirmation."""
    item = context.client.get(key_of(name))
    holder = holder_of(item)
    to_see = f"To see the locks, run: {context.to_copy('locks')}"
    if item is None or holder is None:
        text = f"nobody holds the lock {name}. {to_see}"
        fields = _unlock_fields(bytes_of(name), None, CommandOutcome.DONE, found=False)
        return CommandResult(Unwrapped(text), [fields])

    if not yes:
        (lock,) = _with_times(context, iter([(item.key, holder)]))
        context.confirm(_warning(lock), f"unlock {typed_keys(lock.name)}", is_given=False)

    # The value has the fencing token. So the lock of a later holder is not deleted.
    if not context.client.transact({item.key: item.value}, {}, [item.key]).done:
        raise NotDone(
            f"not done: {visible(holder.owner)} no longer holds the lock {visible(name)}. {to_see}"
        )

    text = f"done: the lock {name} of {holder.owner} is released"
    fields = _unlock_fields(bytes_of(name), holder, CommandOutcome.DONE, found=True)
    return CommandResult(Unwrapped(text), [fields])


def _warning(lock: _HeldLock) -> str:
    owner = visible(lock.holder.owner)
    left_s = lock.left_s
    end = "" if left_s is None else f" Without a renewal, it ends in {time_left_text(left_s)}."
    return (
        f"{owner} holds the lock {visible(text_of(lock.name))}.{end}\nIf {owner} still runs, stop"
        " it first. Otherwise it may work at the same time as the next holder."
    )


def _unlock_fields(
    name: bytes | None, holder: Holder | None, outcome: CommandOutcome, *, found: bool | None
) -> JsonObject:
    return {
        "operation": "unlock",
        "name": text_or_base64(name),
        "owner": None if holder is None else holder.owner,
        "token": None if holder is None else holder.token,
        "found": found,
        "outcome": outcome,
    }


def command_to_check(_call: CommandCall) -> str:
    """Return the command with which the user can check whether an interrupted change was made."""
    return "locks"


def _failed_locks(_failed: FailedCommand) -> JsonObject:
    return dict.fromkeys(("name", "owner", "token", "left_s"))


def _failed_unlock(failed: FailedCommand) -> JsonObject:
    name = bytes_of(failed.values[0]) if failed.values else None
    return _unlock_fields(name, None, failed.outcome, found=None)


LOCKS = CommandCode(run, _failed_locks)
UNLOCK = CommandCode(unlock, _failed_unlock, command_to_check)
