"""Runs the real code of `init` and `recover` on the simulated network. It may be stopped or paused
at any step.

This code blocks while it waits, so each run of it has its own thread. A thread runs only while the
simulation waits, and the simulation runs only while all threads wait. Nothing is concurrent, and
one seed gives one run.
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from random import Random
from threading import Semaphore, Thread
from typing import Final

from raftudp.client import admin_calls, calls
from raftudp.client.requests import Administer, Question
from raftudp.client.results import Administered, Reported, Value
from raftudp.core.consensus.vocabulary import Cluster, Membership
from raftudp.errors import ClientError
from raftudp.formats.wire.admin_messages import (
    CreateCluster,
    DiagnosisAnswer,
    DiagnosisRequest,
    OpenCluster,
    OpenForRestore,
    RaiseLevel,
    RecoverEpoch,
)
from raftudp.formats.wire.client_messages import Status
from raftudp.operations.administration.administrative_command import CommandSettings
from raftudp.operations.administration.cluster_creation import create_cluster, replace_lost_cluster
from raftudp.operations.administration.quorum_recovery import recover
from raftudp.simulation.clients.clients import CallerEnvironment, SimulatedCaller
from raftudp.simulation.environment.simulated_clock import MILLION
from raftudp.simulation.network.transport import address_of
from raftudp.system.marker.content import MarkerContent, MarkerState

STALL_US_MAXIMUM: Final = 8_000_000
TIMEOUT_S: Final = 30.0
type OperatorWork = Callable[["Operator"], object]
"""A function that runs an administrator's command, such as `init`, through the given `Operator`."""


class Killed(BaseException):
    """Raised in an operator's thread to simulate the death of the administrator's process."""


class SimulatedMarker:
    """The marker file: one value that is changed by compare-and-set."""

    def __init__(self, changed: Callable[[MarkerContent | None, MarkerContent], None]) -> None:
        """Start without a marker file. After each change, `changed` is called with the old and the
        new content.
        """
        self.content: MarkerContent | None = None
        self._changed = changed

    def create(self, content: MarkerContent) -> bool:
        """Write the first content. Returns False if there is one already."""
        if self.content is not None:
            return False
        self._change(content)
        return True

    def replace(self, expected: MarkerContent, content: MarkerContent) -> bool:
        """Write `content` if the marker file still has `expected`. Returns whether it was
        written.
        """
        if self.content != expected:
            return False
        self._change(content)
        return True

    def _change(self, content: MarkerContent) -> None:
        before = self.content
        self.content = content
        self._changed(before, content)


class Interruptions:
    """The steps at which an administrator's process ends or pauses."""

    def __init__(self, random: Random, *, is_bad: bool) -> None:
        is_killed = is_bad and random.random() < 0.4
        is_stalled = is_bad and random.random() < 0.4
        self.steps_left = random.randrange(24) if is_killed else None
        self.stall_at = random.randrange(16) if is_stalled else None
        self.stall_us = random.randrange(STALL_US_MAXIMUM) if is_stalled else 0


class Operator(SimulatedCaller):
    """One run of an administrator's command. `work` is the command."""

    def __init__(
        self,
        name: str,
        environment: CallerEnvironment,
        work: OperatorWork,
        *,
        marker: SimulatedMarker,
        interruptions: Interruptions,
    ) -> None:
        super().__init__(name, environment)
        self._marker = marker
        self._interruptions = interruptions
        self._work = work

        self._answers: dict[int, Value | ClientError] = {}
        self._awaited: set[int] = set()
        self._my_turn = Semaphore(0)
        self._worlds_turn = Semaphore(0)
        self._is_killed = False
        self._failure: BaseException | None = None
        self.has_ended = False
        self.ends_before: MarkerState | None = None
        """If not None, the process is killed just before it would change the marker file to this
        state. Scripted scenarios set this field.
        """
        self.pauses_after: MarkerState | None = None
        """If not None, the process pauses for `STALL_US_MAXIMUM` after each attempt to change the
        marker file to this state.
        """
        self.opening: type[OpenCluster | OpenForRestore] = OpenCluster
        """The type of the request with which the operator opens a cluster."""

        self._thread = Thread(target=self._run, name=name, daemon=True)
        self._thread.start()
        self._schedule.after(0, self._go_on)

    # ---- switching between the threads

    def kill(self) -> None:
        """End the command now."""
        if not self.has_ended:
            self._is_killed = True
            self._go_on()

    def _go_on(self) -> None:
        """Run the operator's thread until it waits or ends."""
        if self.has_ended:
            return

        self._my_turn.release()
        self._worlds_turn.acquire()

        if self.has_ended:
            self._thread.join()
        if self._failure is not None:
            failure = self._failure
            self._failure = None
            raise failure

    def _wait(self) -> None:
        """Wait until the simulation calls `_go_on`."""
        self._worlds_turn.release()
        self._my_turn.acquire()
        if self._is_killed:
            raise Killed

    def _run(self) -> None:
        self._my_turn.acquire()
        try:
            if not self._is_killed:
                self._work(self)
        except Killed, ClientError:
            pass  # a later administrator continues
        except BaseException as error:  # The simulation raises it again, which ends the run.
            self._failure = error
        self.has_ended = True
        self._worlds_turn.release()

    def _step(self) -> None:
        """Count one step of the command, and kill or pause the command if that is planned for this
        step.
        """
        interruptions = self._interruptions
        if interruptions.steps_left is not None:
            if interruptions.steps_left == 0:
                raise Killed
            interruptions.steps_left -= 1

        if interruptions.stall_at is not None:
            if interruptions.stall_at == 0:
                interruptions.stall_at = None
                self._sleep_us(interruptions.stall_us)
            else:
                interruptions.stall_at -= 1

    # ---- what the commands use

    def arguments(
        self, names: Sequence[str]
    ) -> tuple[Sequence[tuple[str, str]], Operator, Operator, CommandSettings]:
        """The first arguments of each command: servers, marker file, client and settings."""
        settings = CommandSettings(
            TIMEOUT_S,
            random_bytes=self._random.randbytes,
            clock=lambda: self._schedule.now_us / MILLION,
            sleep=lambda seconds: self._sleep_us(int(seconds * MILLION)),
            in_memory=True,
        )
        return tuple((name, address_of(name)) for name in names), self, self, settings

    def _sleep_us(self, sleep_us: int) -> None:
        self._schedule.after(sleep_us, self._go_on)
        self._wait()

    def __str__(self) -> str:
        return "/marker"  # a relative path would need the working directory

    def read(self) -> MarkerContent | None:
        """Read the marker file.

        The process may end or pause before each read, and before and after each change.
        """
        self._step()
        return self._marker.content

    def create(self, content: MarkerContent) -> bool:
        """Create the marker file."""
        self._step()
        done = self._marker.create(content)
        self._step()
        return done

    def replace(self, expected: MarkerContent, content: MarkerContent) -> bool:
        """Change the marker file."""
        self._step()
        if content.state is self.ends_before:
            raise Killed
        done = self._marker.replace(expected, content)
        if content.state is self.pauses_after:
            self._sleep_us(STALL_US_MAXIMUM)
        self._step()
        return done

    def ask_status(
        self, servers: Sequence[str], *, timeout: float
    ) -> Mapping[str, Reported | ClientError]:
        """Ask all servers for their status at once."""
        return calls.reported(self._ask_all(servers, Status(0), timeout))

    def ask_diagnosis(
        self, servers: Iterable[str], *, timeout: float
    ) -> Mapping[str, DiagnosisAnswer]:
        """Ask all `servers` for their diagnoses at once, and return the answers that arrive."""
        return calls.answers(self._ask_all(servers, DiagnosisRequest(0), timeout), DiagnosisAnswer)

    def _ask_all(
        self, servers: Iterable[str], request: Status | DiagnosisRequest, timeout_s: float
    ) -> dict[str, Value | ClientError]:
        asked = {server: self._submit(Question(request, server), timeout_s) for server in servers}
        self._await(asked.values())
        return {server: self._answers.pop(each) for server, each in asked.items()}

    def raise_level(self, level: int, *, timeout: float) -> Administered:
        """Raise the log's feature level to `level`."""
        return self._administer(Administer(None, RaiseLevel(level)), timeout)

    def create_cluster(
        self, server: str, cluster: Cluster, membership: Membership, *, timeout: float
    ) -> Administered:
        """Initialise an empty server."""
        return self._administer(Administer(server, CreateCluster(cluster, membership)), timeout)

    def recover_epoch(self, server: str, cluster: Cluster, *, timeout: float) -> Administered:
        """Tell a surviving replica to continue alone."""
        return self._administer(Administer(server, RecoverEpoch(cluster)), timeout)

    def open_cluster(self, cluster: Cluster, *, timeout: float) -> Administered:
        """Tell the leader to open the cluster to clients."""
        return self._administer(Administer(None, self.opening(cluster)), timeout)

    def change_member(self, name: str, *, removes: bool) -> Administered:
        """Remove a member, or allow its name to join again."""
        operation = admin_calls.remove_member(name) if removes else admin_calls.add_member(name)
        return self._administer(operation, calls.MEMBER_TIMEOUT_S)

    def _administer(self, operation: Administer, timeout_s: float) -> Administered:
        handle = self._submit(operation, timeout_s)
        self._await((handle,))
        return calls.value_or_raise(self._answers.pop(handle), Administered)

    def _submit(self, operation: Administer | Question, timeout_s: float) -> int:
        self._step()
        now_us = self._schedule.now_us
        handle = self._session.submit(operation, now_us, now_us + int(timeout_s * MILLION))
        self._schedule.at(now_us, self._settle)
        return handle

    def _await(self, handles: Collection[int]) -> None:
        self._awaited = {handle for handle in handles if handle not in self._answers}
        while self._awaited:
            self._wait()

    def _complete(
        self,
        handle: int,
        value: Value | ClientError,
        cluster: Cluster | None,  # noqa: ARG002  # an answer counts, whichever epoch it is from
    ) -> None:
        self._answers[handle] = value
        if handle in self._awaited:
            self._awaited.remove(handle)
            if not self._awaited:
                self._schedule.after(0, self._go_on)


# ---- the commands


def _confirm(_cluster_id: bytes, _lines: Sequence[str]) -> None:
    """Answer yes to every question."""


def creation(names: Sequence[str]) -> OperatorWork:
    """Return a function that runs `raftudp init` for the named servers."""
    return lambda operator: create_cluster(*operator.arguments(names))


def init_after_total_loss(names: Sequence[str], lost: bytes) -> OperatorWork:
    """Return a function that runs `raftudp init --after-total-loss` to replace the cluster `lost`.
    Members that are not in `names` are declared to have no data.
    """

    def run(operator: Operator) -> None:
        content = operator.read()
        members = [] if content is None else content.servers
        gone = [name for name, _ in members if name not in names]
        replace_lost_cluster(*operator.arguments(names), lost=lost, gone=gone, confirm=_confirm)

    return run


def recovery(names: Sequence[str], survivor: str, gone: Collection[str]) -> OperatorWork:
    """Return a function that runs `raftudp recover` from the replica `survivor`. The servers in
    `gone` are declared to have no data.
    """
    return lambda operator: recover(
        *operator.arguments(names), survivor=survivor, gone=gone, confirm=_confirm
    )
