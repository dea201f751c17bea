"""A cluster of three servers in one dict, and ways to run the shell on it."""

import io
import json
import os
import sys
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field
from typing import Any
from unittest import mock

import pytest

from raftudp.client.inspection.comparison import Comparison, ServerDigest
from raftudp.client.inspection.data_use import DataUse
from raftudp.client.results import (
    Change,
    Deleted,
    Listing,
    Reported,
    ServerReport,
    Swapped,
    Transacted,
    Written,
)
from raftudp.core.consensus.vocabulary import Cluster, Member, Membership
from raftudp.core.store.keys.items import Item
from raftudp.diagnosis.places import NOWHERE, Places
from raftudp.errors import ClientError, NoAnswer
from raftudp.formats.wire.admin_messages import DiagnosisAnswer, Figure, HistoryAnswer, LogEntry
from raftudp.formats.wire.client_messages import Follower, LeaderHint, StatusAnswer
from raftudp.operations.administration.administrative_command import Confirm
from raftudp.operations.administration.cluster_creation import CreatedCluster
from raftudp.operations.administration.quorum_recovery import Recovered
from raftudp.operations.local.process_failure import ProcessFailure
from raftudp_shell.parsing.command_table import command_tree
from raftudp_shell.printing.command_results import ExitStatus
from raftudp_shell.printing.output import TRACEBACK_VARIABLE, Output
from raftudp_shell.program.session import run_shell
from raftudp_shell.running.context import CommandContext
from raftudp_shell.running.lookups import Lookups
from raftudp_shell.running.servers import Servers
from raftudp_shell.shell import Shell

Captured = pytest.CaptureFixture[str]
ADDRESSES = {f"ss-{number}": f"127.0.0.1:{6000 + number}" for number in range(3)}
NAMES = {address: name for name, address in ADDRESSES.items()}
CLUSTER = Cluster(bytes(range(16)), 1, bytes(16))
MEMBERSHIP = Membership(
    tuple(
        Member(name, address, bytes([number]) * 16)
        for number, (name, address) in enumerate(ADDRESSES.items())
    )
)


@dataclass
class FakeWatch:
    """A `Watch` that gets these changes, and then Ctrl-C."""

    received: list[list[Change]]
    """The changes of each answer. The first one has the contents."""
    revision: int
    is_starting: bool = False

    def __iter__(self) -> Iterator[Change]:
        while any(self.received):
            self.received = [changes for changes in self.received if changes]
            yield self.received[0].pop(0)
        raise KeyboardInterrupt

    def take_all(self) -> list[Change]:
        """The other changes of the same answer."""
        changes = self.received[0]
        self.received[0] = []
        return changes


@dataclass
class FakeCluster:
    """A `Client` for three servers. Reads and writes raise `failure`, if it is set."""

    leader: str = "ss-0"
    silent: set[str] = field(default_factory=set)
    dismissed: set[str] = field(default_factory=set)
    """They were taken out by an administrator, and still run."""
    failure: BaseException | None = None
    values: dict[bytes, tuple[bytes, int]] = field(default_factory=dict)
    times_to_live: dict[bytes, float | None] = field(default_factory=dict)
    revision: int = 4
    stopped: list[str] = field(default_factory=list)
    ending: dict[str, int] = field(default_factory=dict)
    """How many more calls of `ask_status` each stopped server answers, by address."""
    elected: list[str] = field(default_factory=list)
    """Who leads after each further status."""
    epoch: int | None = None
    lost: str | None = None
    """The state that servers are in, if it is not ready; all but ss-0 are blank then."""
    empty: set[str] = field(default_factory=set)
    """Those that came back without their memory."""
    durability: str = "memory"
    answers: dict[str, dict[str, object]] = field(default_factory=dict)
    """By name: the fields of its status that differ."""
    silent_after_stop: set[str] = field(default_factory=set)
    removed: list[str] = field(default_factory=list)
    added: list[str] = field(default_factory=list)
    membership: Membership = MEMBERSHIP
    cluster: Cluster = CLUSTER
    """Of the servers."""
    cluster_id: bytes | None = None
    """Of the client; set with its first answer, and no other one is listened to after that."""
    begun_anew: int = 0
    is_open: bool = True
    data_uses: dict[str, DataUse] = field(default_factory=dict)
    """By name. The others don't answer the question."""
    differing: set[str] = field(default_factory=set)
    """Servers whose state machine had other results than that of the leader."""
    logs: dict[str, tuple[int, tuple[LogEntry, ...]]] = field(default_factory=dict)
    """The index of the first entry, and the entries."""
    page_keys: int = 1_000
    """How many keys an answer has."""
    failure_after_page: BaseException | None = None
    """Raised when the second page of a list is read."""
    digests: dict[str, str] = field(default_factory=dict)
    """Of servers whose data differs."""

    @property
    def _raftudp_state(self) -> FakeCluster:
        return self

    def begin_anew(self) -> None:
        """Listen to any."""
        self.begun_anew += 1
        self.cluster_id = None

    def _listen(self) -> None:
        if self.failure is not None:
            raise self.failure
        if self.cluster_id not in (None, self.cluster.cluster_id):
            raise NoAnswer("another cluster answers", "other-cluster")
        self.cluster_id = self.cluster.cluster_id

    def _change(self) -> int:
        self._listen()
        self.revision += 1
        return self.revision

    def put(self, key: bytes, value: bytes, *, ttl: float | None = None) -> Written:
        """Write."""
        self.times_to_live[key] = ttl
        self.values[key] = (value, self._change())
        return Written(self.revision, "request")

    def get(self, key: bytes, **_: object) -> Item | None:
        """Read."""
        self._listen()
        return Item(key, *self.values[key]) if key in self.values else None

    def lifetime(self, key: bytes, **_: object) -> float | None:
        """Return the whole time to live."""
        return self.times_to_live.get(key)

    def lifetimes(self, keys: Iterable[bytes], **_: object) -> Iterator[tuple[bytes, float | None]]:
        """The same for many keys."""
        return ((key, self.lifetime(key)) for key in keys)

    def keys_with_ttl(self, keys: Iterable[bytes]) -> set[bytes]:
        """Those that have a time to live."""
        return self.times_to_live.keys() & keys

    def leases(self) -> Sequence[int]:
        """There is always one."""
        return [0x1F]

    def delete(self, key: bytes) -> Deleted:
        """Delete."""
        revision = self._change()
        return Deleted(self.values.pop(key, None) is not None, revision, "request")

    def transact(
        self,
        expect: Mapping[bytes, bytes | None],
        put: Mapping[bytes, bytes],
        delete: Sequence[bytes],
    ) -> Transacted:
        """Make several changes at once, or none."""
        revision = self._change()
        if any(self.values.get(key, (None,))[0] != value for key, value in expect.items()):
            return Transacted(False, revision, "request")
        self.values.update({key: (value, revision) for key, value in put.items()})
        for key in delete:
            self.values.pop(key, None)
        return Transacted(True, revision, "request")

    def compare_and_set(
        self, key: bytes, expected: bytes | None, value: bytes, *, ttl: float | None = None
    ) -> Swapped:
        """Write where the value is `expected`."""
        self.times_to_live[key] = ttl
        revision = self._change()
        if self.values.get(key, (None,))[0] != expected:
            return Swapped(False, revision, "request")
        self.values[key] = (value, revision)
        return Swapped(True, revision, "request")

    def list(self, prefix: bytes, *, limit: int | None = None, **_: object) -> list[Item]:
        """The keys that begin with `prefix`."""
        if self.failure is not None:
            raise self.failure
        keys = sorted(key for key in self.values if key.startswith(prefix))
        return [Item(key, *self.values[key]) for key in keys][:limit]

    def list_names(
        self, prefix: bytes, *, after: bytes | None, limit: int, **_: object
    ) -> Sequence[bytes]:
        """The keys without their values."""
        return [item.key for item in self.list(prefix) if item.key > (after or b"")][:limit]

    def read_page(
        self, prefix: bytes, after: bytes | None = None, *, server: str | None = None, **_: object
    ) -> Listing:
        """Up to `page_keys` keys, from any server. Here, all have the same."""
        assert NAMES.get(server) not in self.silent, "it takes long to wait for an answer"
        items = [item for item in self.list(prefix) if after is None or item.key > after]
        if after is not None and self.failure_after_page is not None:
            raise self.failure_after_page
        page = tuple(items[: self.page_keys])
        return Listing(page, self.revision, self.revision, CLUSTER, len(page) < len(items))

    def watch(
        self, prefix: bytes, *, after: str | None = None
    ) -> AbstractContextManager[FakeWatch]:
        """The keys that begin with `prefix`. Then Ctrl-C interrupts the watch."""
        self._listen()
        items = self.list(prefix)
        changes = [Change(*item, number < len(items)) for number, item in enumerate(items, 1)]
        deletion = Change(prefix + b"new", None, self.revision, False)
        return nullcontext(FakeWatch([changes, [deletion]], self.revision))

    def status(self, *, timeout: float = 1.0) -> list[ServerReport]:
        """The status of all servers."""
        if self.elected:
            self.leader = self.elected.pop(0)
        return [self._report(name, address) for name, address in ADDRESSES.items()]

    def _report(self, name: str, address: str) -> ServerReport:
        if name in self.silent:
            return ServerReport(address, None, None, f"{address} did not answer within 10 s")
        is_leader = name == self.leader
        others = [other for other in ADDRESSES if other != name]
        answer = StatusAnswer(
            request=1,
            name=name,
            instance_id=MEMBERSHIP.members[list(ADDRESSES).index(name)].instance_id or b"",
            role="leader" if is_leader else "follower",
            state="ready",
            durability=self.durability,
            term=2,
            leader=LeaderHint(self.leader, ADDRESSES.get(self.leader, "")),
            commit_index=self.revision,
            last_applied=self.revision,
            last_log_index=self.revision,
            last_log_term=2,
            cluster=self.cluster,
            uptime_s=75,
            version="0.11.13+native",
            membership=self.membership,
            is_dismissed=name in self.dismissed,
            is_open=self.is_open,
            followers=tuple(Follower(other, 4, 0, 250, 12_500) for other in others)
            if is_leader
            else (),
        )
        if self.lost is not None:
            is_empty = self.lost in ("unformed", "total-loss") or (
                self.lost == "quorum-lost" and name != "ss-0"
            )
            answer = answer._replace(
                role="blank" if is_empty else "follower",
                state=self.lost,
                instance_id=b"\xff" * 16 if is_empty else answer.instance_id,
                leader=LeaderHint("", ""),
                cluster=None if is_empty else self.cluster,
                membership=Membership(()) if is_empty else self.membership,
                followers=(),
            )
        if name in self.empty:
            answer = answer._replace(
                role="blank",
                state="returning",
                instance_id=b"\xff" * 16,
                cluster=None,
                membership=Membership(()),
            )
        return ServerReport(address, name, answer._replace(**self.answers.get(name, {})), None)

    def ask_status(
        self, servers: Sequence[str], *, timeout: float
    ) -> dict[str, Reported | ClientError]:
        """The status of some servers."""
        assert timeout < 2, "silence is known soon"
        for address in self.ending.keys() & servers:
            self.ending[address] -= 1
            if self.ending[address] < 0:
                self.silent.add(NAMES[address])

        reports = [self._report(NAMES[address], address) for address in servers]
        return {
            report.server: Reported(report.answer) if report.answer else NoAnswer("no", "silent")
            for report in reports
        }

    def ask_diagnosis(self, servers: Iterable[str]) -> dict[str, DiagnosisAnswer]:
        """How much data these servers hold."""
        told = {}
        for name, use in self.data_uses.items():
            figures = tuple(Figure(*figure) for figure in use._asdict().items())
            told[ADDRESSES[name]] = DiagnosisAnswer(1, (), "", figures)
        for name in self.differing:
            told[ADDRESSES[name]] = DiagnosisAnswer(1, (), "", (Figure("machine_differs_at", 9),))
        return {server: told[server] for server in servers if server in told}

    def ask_history(self, servers: Iterable[str], **_options: object) -> dict[str, HistoryAnswer]:
        """The logs of the servers that are new enough."""
        logs = {server: self.logs.get(NAMES[server]) for server in servers}
        return {at: HistoryAnswer(1, self.revision, *log, ()) for at, log in logs.items() if log}

    def compare(self) -> Comparison:
        """The digests of all servers."""
        servers = tuple(
            ServerDigest(name, address, None, None, "does not answer")
            if name in self.silent
            else ServerDigest(name, address, self.digests.get(name, "ab" * 32), 1_200, None)
            for name, address in ADDRESSES.items()
        )
        if self.digests:
            equal = False
        elif self.silent:
            equal = None
        else:
            equal = True
        return Comparison(equal, self.revision, tuple(self.digests), servers)

    def stop(self, server: str) -> None:
        """Record which server must stop."""
        assert NAMES[server] not in self.silent, "it takes long to wait for an answer"
        self.stopped.append(server)
        self.ending[server] = 1
        self.silent |= self.silent_after_stop

    def remove_member(self, name: str) -> None:
        """Record which member was removed."""
        self._change()
        self.removed.append(name)

    def add_member(self, name: str) -> None:
        """Record which member may join again."""
        self._change()
        self.added.append(name)

    def transfer(self, name: str) -> None:
        """The new leader appears in the third status after this."""
        self.elected = [self.leader, self.leader, name]


@dataclass
class FakeProcessManager:
    """A `ProcessManager` that records which servers it was told to start."""

    started: list[str] = field(default_factory=list)
    ended: set[str] = field(default_factory=set)
    forgotten: list[Sequence[str]] = field(default_factory=list)
    on_forget: Callable[[], None] = lambda: None
    recovered: list[str] = field(default_factory=list)
    declared_gone: list[list[str]] = field(default_factory=list)
    """For each recovery."""
    created: int = 0
    """How many clusters."""
    has_disks: bool = False
    failures: dict[str, ProcessFailure] = field(default_factory=dict)
    """By name, also of those that were started since then."""
    folders: list[str] = field(default_factory=list)

    def set_aside(self) -> list[str]:
        """The folders with data that was set aside."""
        return self.folders

    def forget(self, names: Sequence[str]) -> None:
        """Record the names."""
        self.forgotten.append(names)
        self.on_forget()

    def recover(
        self,
        survivor: str,
        confirm: Confirm,
        progress: Callable[[str], None],
        *,
        gone: Collection[str] = (),
    ) -> Recovered:
        """Recover, if the user confirms it."""
        confirm(CLUSTER.cluster_id, [f"{survivor} survives"])
        progress("opening")
        self.recovered.append(survivor)
        self.declared_gone.append(list(gone))
        return Recovered(CLUSTER._replace(epoch=2), survivor, is_new=True, notices=("a notice",))

    def init(self, confirm: Confirm, progress: Callable[[str], None]) -> CreatedCluster:
        """Create a cluster, if the user confirms it."""
        confirm(CLUSTER.cluster_id, ["The data of the old cluster is lost.", "A new one follows."])
        progress("creating")
        self.created += 1
        return CreatedCluster(CLUSTER, is_new=True, notices=("a notice",))

    def start(self, name: str) -> None:
        """Record the name."""
        self.started.append(name)
        self.ended.discard(name)

    def is_running(self, name: str) -> bool:
        """Whether the process runs."""
        return name not in self.ended

    def failure(self, name: str) -> ProcessFailure | None:
        """Why the process failed."""
        return self.failures.get(name) if name in self.ended else None

    def wait_until_ended(self, name: str, timeout_s: float) -> bool:
        """Processes end at once."""
        self.ended.add(name)
        return True


def context_for(
    cluster: FakeCluster,
    processes: FakeProcessManager | None = None,
    *,
    places: Places = NOWHERE,
    ask: Callable[[str], str] | None = None,
    output: Output | None = None,
) -> CommandContext:
    """The context that commands need to work on `cluster`."""
    # `raftudp up` gives all names.
    named = {} if processes is None else ADDRESSES
    servers = Servers(cluster, named, processes)
    lookups = Lookups(cluster, servers)
    tree = command_tree(with_start=processes is not None)
    output = output or Output()
    return CommandContext(
        tree,
        cluster,
        servers,
        lookups,
        processes,
        places,
        output.note,
        ask,
        show=output.show,
        width=output.width,
        is_terminal=output.is_terminal,
    )


def run(
    cluster: FakeCluster,
    *lines: str,
    as_json: bool = False,
    processes: FakeProcessManager | None = None,
    places: Places = NOWHERE,
    ask: Callable[[str], str] | None = None,
) -> ExitStatus:
    """Run lines as if from a pipe, with --keep-going. The test captures the output."""
    output = Output(as_json=as_json)
    context = context_for(cluster, processes, places=places, ask=ask, output=output)
    shell = Shell.with_context(context, output)
    shell.keep_going = True
    shell.run_all(lines, "line")
    return shell.exit_status


def printed(
    capsys: Captured,
    cluster: FakeCluster,
    *lines: str,
    fails: bool = False,
    **options: Any,
) -> str:
    """Run lines, and return the standard output.

    The exit status must show a failure exactly if the test expects one. A crash is never expected.
    """
    with mock.patch.dict(os.environ, {TRACEBACK_VARIABLE: "1"}):
        status = run(cluster, *lines, **options)
    output, errors = capsys.readouterr()
    assert (status is not ExitStatus.DONE) == fails and "Traceback" not in errors, errors or output
    return output


def printed_json(capsys: Captured, cluster: FakeCluster, *lines: str, **options: Any) -> list[Any]:
    """The objects that these lines print with --json."""
    text = printed(capsys, cluster, *lines, as_json=True, **options)
    return [json.loads(line) for line in text.splitlines()]


def run_piped(
    data: bytes, encoding: str | None = None, *, keep_going: bool = False, **before: bytes
) -> tuple[ExitStatus, dict[bytes, bytes]]:
    """Run the shell with this input from a pipe. Returns its exit status and the cluster's data."""
    cluster = FakeCluster(values={key.encode(): (value, 1) for key, value in before.items()})
    with mock.patch.object(sys, "stdin", io.TextIOWrapper(io.BytesIO(data))):
        status = run_shell(
            cluster,
            named=ADDRESSES,
            commands=(),
            as_json=False,
            encoding=encoding,
            keep_going=keep_going,
        )
    return status, {key: value for key, (value, _) in cluster.values.items()}


def as_at_a_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("raftudp_shell.printing.output.is_terminal", lambda _: True)
