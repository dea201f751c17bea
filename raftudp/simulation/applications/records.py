"""Defines the store keys of the simulated job queue and counter, and the records of the results
that their programs have seen.
"""

from dataclasses import dataclass, field
from enum import StrEnum, auto
from typing import Final

from raftudp.core.consensus.vocabulary import Cluster

QUEUE: Final = b"app/jobs/"
WAITING: Final = QUEUE + b"waiting/"
RUNNING: Final = QUEUE + b"running/"
CLAIMS: Final = QUEUE + b"claims/"
FAILED: Final = QUEUE + b"failed/"
RESULTS: Final = b"app/results/"
"""The prefix of the keys that record the results of jobs. A worker writes this prefix plus the
job's name when it calls `AsyncJob.finish`.
"""
COUNTER: Final = b"app/counter"


class JobKind(StrEnum):
    """What the function of a worker does with a job."""

    FINISHES = auto()
    RETURNS = auto()
    """The worker's function returns without calling `AsyncJob.finish`, so it writes no result."""
    FAILS_ONCE = auto()
    FAILS = auto()


class CounterMethod(StrEnum):
    """The client's method with which a producer adds to the counter."""

    INCREMENT = auto()
    UPDATE = auto()

    def __repr__(self) -> str:
        """The quoted value, for the messages of checks."""
        return repr(self.value)


@dataclass
class Addition:
    """One call of `increment` or `update`."""

    method: CounterMethod
    result: int | None = None
    is_refused: bool = False
    """Whether the call has raised `NotDone`."""
    refused_in: Cluster | None = None
    """The recovery epoch that the client knew when the call raised `NotDone`."""

    def note_result(self, number: int) -> None:
        """Record that the call has returned `number` as the counter's new value."""
        self.result = number

    def note_refusal(self, cluster: Cluster | None) -> None:
        """Record that the call has raised `NotDone` while the client knew the epoch `cluster`."""
        self.is_refused = True
        self.refused_in = cluster


@dataclass
class Records:
    """The results that the simulated producers and workers have seen in one run. A job is
    identified by its value, called its name, which consists of its `JobKind` and a number.
    """

    acknowledged: list[str] = field(default_factory=list)
    """The names of the jobs that a producer has added to the queue without an error."""
    finished: list[str] = field(default_factory=list)
    """The names of the jobs for which `AsyncJob.finish` has returned true."""
    returned: set[str] = field(default_factory=set)
    """The names of the jobs of the kind `JobKind.RETURNS` that a worker has run to their end."""
    additions: dict[int, Addition] = field(default_factory=dict)
    """The calls that add to the counter, by amount. All amounts differ, so each change of the
    counter identifies its call.
    """

    def begin_addition(self, method: CounterMethod) -> tuple[int, Addition]:
        """Record a new call that adds to the counter. Returns the amount to add, and the record."""
        amount = len(self.additions) + 1
        self.additions[amount] = Addition(method)
        return amount, self.additions[amount]
