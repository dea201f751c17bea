"""Real replicas on a simulated network, with a clock that the test controls: no sockets, no
waiting.

Messages and answers are kept until they are delivered. Time jumps from deadline to deadline.

    cluster = InMemoryCluster(3).create_cluster()
    cluster.write(Put(b"a", b"1"))
    cluster.cut_off.add(cluster.leader().name)
    cluster.run(ELECTION_US)
    assert cluster.value(b"a") == b"1"

Clients: `cluster.connect()` sends single requests of the protocol. The real client is
`InMemoryAsyncClient(cluster)`.

Faults: add a replica's name to `cut_off`, `apart`, `hidden` or `paused`.

Delay and loss: `run_async` runs a coroutine, its clients and the replicas on one simulated clock.
The decorator `@timed` does that with a whole test.

    cluster.network.delay_s = lambda message: None if random.random() < 0.1 else 0.015
    cluster.run_async(InMemoryAsyncClient(cluster).put("a", "2"))

A deposed leader, which has old data and still believes that it leads:

    with cluster.deposing_leader() as former:
        cluster.await_leader()
        cluster.write(Put(b"a", b"3"))

Metering: after `cluster.start_metering()`, an iteration with too much work fails the test.
"""

import asyncio
import itertools
import random
from collections.abc import Callable, Coroutine, Iterator, Sequence
from contextlib import contextmanager
from functools import cached_property, partial, wraps
from typing import Any

from raftudp.common.old_data.levels import KEYSPACE
from raftudp.core.congestion.runs import cut_runs
from raftudp.core.consensus.messages import AddressedMessage
from raftudp.core.consensus.server import Server, ServerConfiguration
from raftudp.core.consensus.trace import TraceEvent
from raftudp.core.consensus.vocabulary import Cluster, Member, Membership, Role, ServerId
from raftudp.core.store.commands import Command, Operation, Outcome, PutWithTtl, Transaction
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.user_machine.runner import MachineRunner
from raftudp.errors import EncodeError
from raftudp.feature_level import LEVEL_SUPPORTED
from raftudp.formats.encoding.records import decode_command, encode_command
from raftudp.formats.wire.admin_messages import (
    Admin,
    AdminAction,
    ChallengeAnswer,
    ChallengeRequest,
    CreateCluster,
    OpenCluster,
    RaiseLevel,
    RecoverEpoch,
)
from raftudp.formats.wire.batches import join_runs
from raftudp.formats.wire.client_messages import (
    Answer,
    Called,
    GetRequest,
    Read,
    ReadAnswer,
    Request,
    SessionOpened,
    Write,
    WriteAnswer,
    WriteResult,
)
from raftudp.formats.wire.codec import decode_message, encode_message
from raftudp.limits import DATAGRAM_BYTES_LOOPBACK, KIB
from raftudp.server.replica.guards.data_limit import UNLIMITED
from raftudp.server.replica.received import (
    AnswerTo,
    FormatFault,
    Origin,
    ReceivedRequest,
    RequestReport,
)
from raftudp.server.replica.replica import Instance, Replica
from raftudp.server.replica.self_report import Identity
from raftudp.server.replica.snapshots.compaction import Compaction
from raftudp.server.replica.storage import MemoryStorage
from raftudp.simulation.checks.announced_work import check_announced
from raftudp.version import __version__
from tests.core.store.applying import opening
from tests.in_memory_network import Datagram, End, Network
from tests.jumping_loop import jumping_loop
from tests.work_meter import WorkMeter

CLUSTER = Cluster(b"the-one-cluster!", 1, b"the-first-epoch!")
BODY_BYTES = 944
NO_COMPACTION = Compaction()
ELECTION_US = 2_000_000
"""Long enough for any election here."""
SETTLING_US = 200_000
"""A few heartbeats, after which all followers know the commit index."""
TIME_OF_DAY_US = 10**15


def only[A](answers: Sequence[Answer], kind: type[A]) -> A:
    """There is exactly one answer, and it is of this kind."""
    (answer,) = answers
    assert isinstance(answer, kind), answer
    return answer


class Watcher:
    """An observer that records everything."""

    def __init__(self) -> None:
        self.lives: list[ServerId] = []
        self.events: list[TraceEvent] = []
        self.reports: list[RequestReport] = []

    def handle_instance(self, identity: ServerId, now_us: int) -> None:
        self.lives.append(identity)

    def handle_trace(self, event: TraceEvent, now_us: int) -> None:
        self.events.append(event)

    def handle_format_fault(self, fault: FormatFault, now_us: int) -> None:
        assert not isinstance(fault.error, EncodeError), fault

    def handle_request(self, report: RequestReport, now_us: int) -> None:
        self.reports.append(report)


class Node:
    """One replica, and the messages that it sent."""

    def __init__(
        self,
        name: str,
        peers: tuple[tuple[str, str], ...],
        *,
        pod: int = 1,
        now_us: int = 0,
        compaction: Compaction = NO_COMPACTION,
        data_bytes_maximum: int = UNLIMITED,
        machine: type | None = None,
        body_bytes: int = BODY_BYTES,
    ) -> None:
        """`pod` counts the pods that ran under this name."""
        self.name = name
        self.peers = peers
        self.pod = pod
        self.address = dict(peers)[name]
        self._machine = machine
        self._body_bytes = body_bytes
        self.identity = ServerId("", bytes(16))
        self.process = name.encode().ljust(16, b"p")
        self.watcher = Watcher()
        self.addressed_messages: list[AddressedMessage] = []
        self.answers: list[AnswerTo] = []
        numbers = itertools.count(1)
        self.replica = Replica(
            start_instance=self._start_instance,
            make_state_machine=self._empty_store,
            storage=MemoryStorage(),
            transport=self,
            observer=self.watcher,
            identity=Identity(self.process, __version__, now_us),
            random_bytes=lambda size: next(numbers).to_bytes(size),
            time_of_day_us=lambda: TIME_OF_DAY_US,
            body_bytes=body_bytes,
            compaction=compaction,
            data_bytes_maximum=data_bytes_maximum,
        )

    def _start_instance(self, now_us: int) -> Instance:
        life = f"{self.name}.{self.pod}.{len(self.watcher.lives)}"
        configuration = ServerConfiguration(
            ServerId(self.name, life.encode().ljust(16, b".")),
            self.peers,
            self._body_bytes,
            machine=int(self._machine is not None),
        )
        server = Server(configuration, random.Random(life), now_us)
        return Instance(server, self._empty_store())

    def _empty_store(self) -> ReplicatedState:
        runner = None if self._machine is None else MachineRunner(self._machine())
        return ReplicatedState(decode_command, machine=runner)

    @property
    def state(self) -> ReplicatedState:
        return self.replica.state_machine

    def iterate(
        self, messages: Sequence[AddressedMessage], requests: Sequence[ReceivedRequest], now_us: int
    ) -> None:
        """Run an iteration, and check that all work that is left was announced."""
        self.replica.handle(messages, requests, now_us)
        self.check_announced(now_us)

    def check_announced(self, now_us: int) -> None:
        check_announced(self.name, self.replica, self.state, now_us)

    def take_messages(self) -> list[AddressedMessage]:
        sent = self.addressed_messages
        self.addressed_messages = []
        return sent

    def take_identity(self, identity: ServerId) -> None:
        self.identity = identity

    def send_messages(self, addressed_messages: Sequence[AddressedMessage]) -> None:
        self.addressed_messages += cut_runs(addressed_messages)

    def send_answers(self, answers: Sequence[AnswerTo]) -> None:
        self.answers += cut_runs(answers)


class InMemoryCluster:
    """A cluster of replicas named ss-0, ss-1, ..."""

    def __init__(
        self,
        size: int,
        compaction: Compaction = NO_COMPACTION,
        data_bytes_maximum: int = UNLIMITED,
        machine: type | None = None,
        body_bytes: int = BODY_BYTES,
    ) -> None:
        self.now_us = 0
        self.identity = CLUSTER
        self.body_bytes = body_bytes
        peers = tuple((f"ss-{n}", f"127.0.0.1:{6000 + n}") for n in range(size))
        self._new_node = partial(
            Node,
            peers=peers,
            compaction=compaction,
            data_bytes_maximum=data_bytes_maximum,
            machine=machine,
            body_bytes=body_bytes,
        )
        self.nodes = {name: self._new_node(name) for name, _ in peers}
        self.membership = Membership(
            tuple(
                Member(name, where, self.nodes[name].identity.instance_id) for name, where in peers
            )
        )
        self.cut_off: set[str] = set()
        """These replicas reach no other replica. Clients still reach them."""
        self.apart: set[str] = set()
        """These replicas reach each other and the clients, but no other replica."""
        self.hidden: set[str] = set()
        """The real clients don't reach these replicas."""
        self.paused: set[str] = set()
        """These replicas stand still, and lose all that is sent to them."""
        self.network = Network(self._are_linked)
        self.meter: WorkMeter | None = None
        self.receivers: dict[Origin, Callable[[Node, Answer], None]] = {}
        """`run` gives these clients their answers. The others take them from a node."""
        self.closers: list[Callable[[], Coroutine[Any, Any, None]]] = []
        """`run_async` awaits them at its end, to close its clients."""
        self._timers: dict[Node, asyncio.TimerHandle] = {}

    def restart(self, name: str) -> Node:
        """The pod is deleted with its data, and a new one starts under the same name."""
        self.nodes[name] = self._new_node(name, pod=self.nodes[name].pod + 1, now_us=self.now_us)
        return self.nodes[name]

    def leader(self) -> Node:
        """The leader of the greatest term that can be reached."""
        return max(self._leaders(), key=lambda node: node.replica.latest_status.term)

    def _leaders(self) -> list[Node]:
        unreachable = self.cut_off | self.paused
        return [
            node
            for name, node in self.nodes.items()
            if node.replica.latest_status.role is Role.LEADER and name not in unreachable
        ]

    def follower(self) -> Node:
        """Any other server."""
        leader = self.leader()
        return next(node for node in self.nodes.values() if node is not leader)

    # ---- faults

    def _are_linked(self, one: End, other: End) -> bool:
        if isinstance(one, Origin) or isinstance(other, Origin):
            return one not in self.hidden and other not in self.hidden

        if one in self.cut_off or other in self.cut_off:
            return False
        return (one in self.apart) == (other in self.apart)

    @contextmanager
    def deposing_leader(self) -> Iterator[Node]:
        """Pause the leader during a block in which the others replace it. It then continues, apart
        from them, and still believes that it leads.
        """
        former = self.leader()
        began_us = self.now_us
        self.apart.add(former.name)
        self.paused.add(former.name)

        yield former

        self.paused.remove(former.name)
        former.replica.note_pause(self.now_us - began_us)
        assert former.replica.latest_status.role is Role.LEADER

    # ---- iterations and messages

    def start_metering(self) -> None:
        """From now on the work of each iteration is checked, and takes time."""
        self.meter = WorkMeter(len(self.nodes))

    def iterate(
        self,
        node: Node,
        messages: Sequence[AddressedMessage] = (),
        requests: Sequence[ReceivedRequest] = (),
    ) -> None:
        """Run an iteration of a replica. Its outputs leave at once only during `run_async`."""
        if node.name in self.paused:
            return

        if self.meter is None:
            node.iterate(messages, requests, self.now_us)
        else:
            sent = node.addressed_messages
            duration_us = self.meter.handle(node.replica, messages, requests, sent, self.now_us)
            node.check_announced(self.now_us)
            self.now_us += duration_us

        if loop := self.network.loop:
            self._carry_messages(node, node.take_messages())
            self._carry_answers(node)
            if node in self._timers:
                self._timers[node].cancel()
            due_s = node.replica.next_deadline() / 1e6
            self._timers[node] = loop.call_at(due_s, self.iterate, node)

    def carry_request(self, node: Node, received: ReceivedRequest) -> None:
        """Send the request of a real client. Its answer comes by `receivers`."""
        is_timed = self.network.loop is not None
        for one in cut_runs([received], 1) if is_timed else [received]:
            datagram = Datagram(one.origin, node.name, one.request)
            self.network.carry(datagram, self.iterate, node, (), [one])
        if not is_timed:
            self.run(0)

    def _carry_messages(self, node: Node, messages: Sequence[AddressedMessage]) -> None:
        for one in messages:
            if receiver := self.nodes.get(one.receiver.name):
                datagram = Datagram(node.name, receiver.name, one.message)
                self.network.carry(datagram, self.iterate, receiver, [one])

    def _carry_answers(self, node: Node) -> None:
        answers = node.answers
        node.answers = []
        for one in answers:
            if receive := self.receivers.get(one.origin):
                datagram = Datagram(node.name, one.origin, one.answer)
                self.network.carry(datagram, receive, node, one.answer)
            else:
                node.answers.append(one)

    def deliver(self) -> None:
        """Deliver all messages, encoded and decoded as on the network, until there are none."""
        while any(node.addressed_messages for node in self.nodes.values()):
            for node in self.nodes.values():
                decoded = [
                    one._replace(message=decode_message(encode_message(one.message)))
                    for one in node.take_messages()
                ]
                self._carry_messages(node, join_runs(decoded))

    # ---- time

    def run(self, duration_us: int) -> None:
        """Let time pass. Messages take none."""
        end_us = self.now_us + duration_us
        running = [node for name, node in self.nodes.items() if name not in self.paused]
        self.deliver()
        while (due_us := min(node.replica.next_deadline() for node in running)) <= end_us:
            self.now_us = max(self.now_us, due_us)
            for node in running:
                if node.replica.next_deadline() <= self.now_us:
                    self.iterate(node)
            self.deliver()
        self.now_us = max(self.now_us, end_us)

        if self.receivers:
            for node in running:
                self._carry_answers(node)

    def await_leader(self) -> None:
        """Let time pass until a leader can be reached."""
        end_us = self.now_us + ELECTION_US
        while not self._leaders():
            assert self.now_us < end_us, "no leader was elected"
            self.run(SETTLING_US)

    def run_async[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Let time pass until `work` is done. Each datagram takes `network.delay_s`."""
        with jumping_loop(self) as runner:
            self.network.loop = runner.get_loop()
            for node in self.nodes.values():
                self.iterate(node)
            try:
                return runner.run(work)
            finally:
                while self.closers:
                    runner.run(self.closers.pop(0)())
                self.network.loop = None

    # ---- administration and data

    def run_version(self, level: int) -> InMemoryCluster:
        """From now on the running replicas support only this feature level."""
        for node in self.nodes.values():
            state = node.replica._server._state
            state.configuration = state.configuration._replace(level=level)
        return self

    def create_upgraded_cluster(self) -> InMemoryCluster:
        """Version 0.5.0 creates the cluster, with feature level 3. Then all are upgraded."""
        self.run_version(KEYSPACE).create_cluster().run_version(LEVEL_SUPPORTED).run(ELECTION_US)
        return self

    def create_cluster(self, is_open: bool = True) -> InMemoryCluster:
        """Create the cluster, elect a leader, and open the cluster to clients."""
        administrator = InMemoryClient(self)
        for node in self.nodes.values():
            administrator.command(node, CreateCluster(self.identity, self.membership))
        end_us = self.now_us + ELECTION_US
        while self.now_us < end_us and not all(
            node.replica.latest_status.leader for node in self.nodes.values()
        ):
            self.run(SETTLING_US)
        if is_open:
            administrator.command(self.leader(), OpenCluster(self.identity))
            self.run(SETTLING_US)
        return self

    def connect(self) -> InMemoryClient:
        """A new client with an open session."""
        client = InMemoryClient(self)
        client.open_session(self.leader())
        return client

    @cached_property
    def _writer(self) -> InMemoryClient:
        return self.connect()

    def write(self, operation: Operation) -> None:
        """Execute a command at once."""
        self._writer.execute(operation)
        self.run(0)

    def value(self, key: bytes) -> bytes | None:
        """The value that the leader has."""
        item = self.leader().state.get(key)
        return None if item is None else item.value

    def ttl_s(self, key: bytes) -> float:
        return self.leader().state.ttls.get(key).ttl_ms / 1_000

    def raise_level(self, level: int) -> None:
        InMemoryClient(self).command(self.leader(), RaiseLevel(level))

    def recover(self) -> None:
        """Start the next recovery epoch, with the leader as the surviving replica."""
        self.identity = self.identity._replace(epoch=self.identity.epoch + 1, epoch_id=b"r" * 16)
        administrator = InMemoryClient(self)
        survivor = self.leader()
        administrator.command(survivor, RecoverEpoch(self.identity))
        self.run(ELECTION_US)
        administrator.command(survivor, OpenCluster(self.identity))
        self.run(0)
        self._writer = self.connect()


def one_replica() -> InMemoryCluster:
    """The fastest cluster, with large datagrams: for tests of clients and gateways."""
    return InMemoryCluster(1, body_bytes=DATAGRAM_BYTES_LOOPBACK - KIB).create_cluster()


def timed(test: Callable[..., Coroutine[Any, Any, None]]) -> Callable[..., None]:
    """Run an async test with `run_async` of its fixture `cluster`."""

    @wraps(test)
    def run(**arguments: Any) -> None:
        arguments["cluster"].run_async(test(**arguments))

    return run


class InMemoryClient:
    """A client process."""

    _numbers = itertools.count(1)

    def __init__(self, cluster: InMemoryCluster) -> None:
        number = next(self._numbers)
        self.replicas = cluster
        self.origin = Origin(("10.0.0.9", 50_000 + number), number.to_bytes(16))
        self.client_id = number.to_bytes(16, "little")
        self.cluster: Cluster | None = cluster.identity
        """What its requests name."""
        self.opened_at = 0
        self.sequences = itertools.count(1)
        self._requests = itertools.count(1)

    def request(self) -> int:
        return next(self._requests)

    def send(self, node: Node, *requests: Request) -> list[Answer]:
        """Send requests in one iteration. Returns the answers after all messages that this caused
        were delivered.
        """
        received = [ReceivedRequest(self.origin, request, self.cluster) for request in requests]
        self.replicas.iterate(node, [], received)
        self.replicas.deliver()
        return self.take(node)

    def take(self, node: Node) -> list[Answer]:
        """Receive the answers for this client."""
        mine = [one for one in node.answers if one.origin == self.origin]
        node.answers = [one for one in node.answers if one.origin != self.origin]
        return [one.answer for one in mine]

    def ask[A](self, node: Node, request: Request, kind: type[A]) -> A:
        """Send a request that gets one answer of this kind."""
        return only(self.send(node, request), kind)

    def get(self, node: Node, key: bytes) -> bytes | None:
        """The value that this replica has."""
        return self.ask(node, Read(True, (GetRequest(7, key),)), ReadAnswer).results[0].value

    def challenge(self, node: Node) -> bytes:
        """Request a new challenge."""
        return self.ask(node, ChallengeRequest(self.request()), ChallengeAnswer).challenge

    def command(self, node: Node, action: AdminAction) -> Answer:
        """An administrative request with a new challenge."""
        return self.send(node, Admin(self.request(), self.challenge(node), action))[0]

    def open_session(self, node: Node) -> None:
        """Start a session."""
        write = Write(node.process, self.request(), (encode_command(opening(self.client_id)),))
        self.opened_at = self.ask(node, write, SessionOpened).opened_at

    def encoded(self, sequence: int, operation: Operation) -> bytes:
        """A command under this client's session."""
        command = Command(self.client_id, self.opened_at, sequence, 1, operation)
        return encode_command(command)

    def write(
        self, node: Node, operations: dict[int, Operation], process: bytes | None = None
    ) -> Write:
        """A Write with these operations, by sequence number."""
        commands = tuple(self.encoded(*one) for one in operations.items())
        return Write(process or node.process, self.request(), commands)

    def execute(self, *operations: Operation) -> list[Answer]:
        """Send one Write to the leader, with the next sequence numbers."""
        leader = self.replicas.leader()
        numbered = {next(self.sequences): operation for operation in operations}
        return self.send(leader, self.write(leader, numbered))

    def result(self, operation: Operation) -> WriteResult:
        """Let the leader execute one operation."""
        answers = self.execute(operation)
        match answers:
            case [Called(_, sequence, revision)] if isinstance(operation, PutWithTtl | Transaction):
                return WriteResult(sequence, Outcome.DONE, revision)  # of a lock
        return only(answers, WriteAnswer).results[0]
