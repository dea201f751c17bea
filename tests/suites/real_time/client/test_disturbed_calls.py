"""A search for faults of cancellation and concurrency in the objects of `AsyncClient`.

A row of `TABLE` has an object, what the user's function does, and events. Each combination runs
once for each turn of the event loop until the object is steady, with the event after that turn.
`WHOLE_TABLE` takes minutes, so it belongs to the second tier.
"""

from collections.abc import Iterator
from contextlib import ExitStack
from itertools import product

import pytest

from tests.suites.real_time.client import disturbed_objects as objects
from tests.suites.real_time.client.stepped_loop import SteppedLoop
from tests.suites.real_time.client.user_functions import (
    LOSING_CANCELLATION,
    awaits_cancelled_helper,
    cleans_up_slowly,
    handles_failed_group,
    is_in_timeout,
    may_shut_down,
    outlives_timeout,
    replaces_cancellation,
    swallows_cancellation,
    waits,
    works_in_rounds,
)

pytestmark = pytest.mark.every_python

TURNS_MAXIMUM = 200

SLOW = [cleans_up_slowly]
SELF_CANCELLING = [handles_failed_group, outlives_timeout]
FUNCTIONS = [waits, is_in_timeout, awaits_cancelled_helper, *SLOW, *SELF_CANCELLING]

# An event names a method of the object's program. `+` joins events of the same turn.
SHUTDOWNS = ["shut_down", "shut_down_backwards"]
ENDS = ["cancel", *SHUTDOWNS, "close_client", "cancel+close_client"]
CLOSES = ["close", "close+close", "cancel+close", "close+cancel"]
OF_HOLDERS = [*ENDS, "lose", "lose+cancel", "pause+cancel", "use_again", "use_again+cancel"]
OF_WATCHES = [*ENDS, *CLOSES, "enter", "read", "read+close"]
OF_MIRRORS = [*ENDS, *CLOSES, "start", "sync", "start+close"]
HANDOVERS = ["start+cancel", "cancel+start"]

TABLE = [
    # The object, the functions, and the events.
    (objects.Leader, SLOW, [*ENDS, "lose", "use_again"]),
    (objects.Leader, SELF_CANCELLING, ["lose", "cancel"]),
    (objects.Leader, [swallows_cancellation], ["pause"]),
    (objects.Leader, [works_in_rounds, *SLOW], ["pause"]),
    (objects.Leader, [waits], ["close_client+repeat_call"]),
    (objects.Worker, [replaces_cancellation], ["lose"]),
    (objects.Worker, [works_in_rounds], ["pause", "close_client+repeat_call"]),
    (objects.AcquiredLock, [waits], ["pause+cancel"]),
    (objects.Worker, SLOW, [*SHUTDOWNS, "close_client"]),
    (objects.Worker, SELF_CANCELLING, ["lose", "cancel"]),
    (objects.Lock, SLOW, ["shut_down", "cancel+close_client", "use_again"]),
    (objects.Lease, SLOW, ["shut_down", "cancel+close_client"]),
    (objects.Present, SLOW, ["shut_down", "cancel+close_client"]),
    (objects.Watch, [waits], ["cancel+close", "read", "read+close", "close+repeat_call"]),
    (objects.BareWatch, [waits], ["enter"]),
    (objects.TypedWatch, [waits], ["cancel+close", "close+repeat_call"]),
    (objects.Mirror, SLOW, [*SHUTDOWNS, "cancel+close", "start"]),
    (objects.Mirror, [awaits_cancelled_helper], ["sync"]),
    (objects.Mirror, SELF_CANCELLING, ["close"]),
    (objects.Mirror, [may_shut_down], ["shut_down_inside"]),
    (objects.TypedMirror, SLOW, ["start+cancel"]),
]
WHOLE_TABLE = [
    (objects.Leader, FUNCTIONS, OF_HOLDERS),
    (objects.Worker, FUNCTIONS, [*OF_HOLDERS, "stop", "stop+cancel"]),
    (objects.Lock, FUNCTIONS, OF_HOLDERS),
    (objects.AcquiredLock, FUNCTIONS, OF_HOLDERS),
    (objects.Lease, FUNCTIONS, OF_HOLDERS),
    (objects.Present, FUNCTIONS, OF_HOLDERS),
    (objects.Watch, [waits, *SLOW], OF_WATCHES),
    (objects.BareWatch, [waits, *SLOW], OF_WATCHES),
    (objects.TypedWatch, [waits, *SLOW], OF_WATCHES),
    (objects.Mirror, FUNCTIONS, OF_MIRRORS),
    (objects.AwaitedMirror, FUNCTIONS, [*OF_MIRRORS, *HANDOVERS]),
    (objects.TypedMirror, FUNCTIONS, [*OF_MIRRORS, *HANDOVERS]),
    (objects.Leader, LOSING_CANCELLATION, ["lose", "pause"]),
    (objects.Worker, LOSING_CANCELLATION, ["lose"]),
    (objects.AwaitedMirror, [may_shut_down], ["shut_down_inside"]),
    (objects.TypedMirror, [may_shut_down], ["shut_down_inside"]),
    (objects.BareWatch, [waits], ["close+repeat_call", "close_client+repeat_call"]),
    (objects.Mirror, [waits], ["close+repeat_call", "close_client+repeat_call"]),
]


def combinations(table: list[tuple]) -> Iterator[tuple]:
    for kind, functions, events in table:
        yield from product([kind], functions, events)


EVERYDAY = list(combinations(TABLE))
FURTHER = [
    pytest.param(*case, marks=pytest.mark.release)
    for case in combinations(WHOLE_TABLE)
    if case not in EVERYDAY
]


def disturb(kind: type[objects.Program], function: objects.Function, event: str, turn: int) -> bool:
    """Run one program with the event after this turn. Returns whether it was steady by then."""
    with ExitStack() as stack:
        program = kind(SteppedLoop(stack), function)
        for _ in range(turn):
            program.turn()
        was_steady = turn > 0 and program.is_steady

        for name in event.split("+"):
            getattr(program, name)()

        program.check()
        return was_steady


@pytest.mark.parametrize(("kind", "function", "event"), [*EVERYDAY, *FURTHER])
def test_an_event_after_any_turn_does_no_harm(kind, function, event):
    for turn in range(TURNS_MAXIMUM):
        try:
            if disturb(kind, function, event, turn):
                return
        except Exception as error:
            raise AssertionError(f"after turn {turn}: {error}") from error

    pytest.fail("the object never becomes steady")
