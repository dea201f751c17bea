"""A crowd of callers at a metered `InMemoryCluster` with a million keys.

Datagrams wait in an inbox, so that each iteration of a replica gets as many as it can take.
"""

import itertools
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from functools import cache
from typing import Any

from raftudp.core.consensus.messages import AddressedMessage
from raftudp.core.store.commands import Command, Operation, Outcome, Put
from raftudp.core.store.keys.key_value_store import KeyValueStore
from raftudp.core.store.keys.leases import lease_name
from raftudp.core.store.keys.ordered_records import OrderedRecords
from raftudp.core.store.keys.records import KeyValue, record_of
from raftudp.core.store.keys.slices import TtlsSlice
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.untracked import untracked
from raftudp.feature_level import LEVEL_SUPPORTED
from raftudp.formats.encoding.records import encode_command
from raftudp.formats.wire import admin_messages as admin_wire
from raftudp.formats.wire import client_messages as w
from raftudp.formats.wire.batches import join_runs
from raftudp.formats.wire.codec import decode_answer, decode_request, encode_message
from raftudp.formats.wire.parts import FIRST_TRANSFER, PartReceiver
from raftudp.limits import (
    DATAGRAM_BYTES_LOOPBACK,
    DATAGRAMS_PER_WAKEUP,
    ENVELOPE_BYTES_MAXIMUM,
    PART_BYTES_OVERHEAD,
    REPEATED_WITHIN_US,
    REVISION_BYTES,
)
from raftudp.server.replica.received import Origin, ReceivedRequest
from tests.core.store.applying import opening
from tests.in_memory_cluster import CLUSTER, ELECTION_US, InMemoryCluster, Node
from tests.in_memory_network import Datagram

KEYS = 1_000_000
VALUE = b"sixteen bytes..."
LOOPBACK_BODY_BYTES = DATAGRAM_BYTES_LOOPBACK - ENVELOPE_BYTES_MAXIMUM
PATIENCE_US = 300_000_000


def key(number: int) -> bytes:
    """One of the million keys."""
    return b"k/%07d" % number


@cache
def million_keys() -> OrderedRecords:
    records = OrderedRecords()
    records.append(list(map(key, range(KEYS))), [(1).to_bytes(REVISION_BYTES) + VALUE] * KEYS)
    return records


def metered_cluster(
    size: int = 1,
    level: int = LEVEL_SUPPORTED,
    body_bytes: int = LOOPBACK_BODY_BYTES,
    **options: Any,
) -> InMemoryCluster:
    """A cluster with a million keys. They are put there directly, which is much faster."""
    cluster = InMemoryCluster(size, body_bytes=body_bytes, **options).run_version(level)
    cluster.create_cluster().run(ELECTION_US)  # no work of the start is measured

    source = million_keys()
    for node in cluster.nodes.values():
        records = node.state.store.records
        records.blocks = [untracked(block.copy()) for block in source.blocks]
        records.lower_bounds = source.lower_bounds.copy()
        records.key_count = len(source)
        records.size_bytes = source.size_bytes

    cluster.start_metering()
    return cluster


class Caller:
    """A client process with one session."""

    def __init__(self, number: int, *, is_application: bool) -> None:
        self.client_id = b"caller %9d" % number
        process = self.client_id + b"key" if is_application else self.client_id
        self.origin = Origin(("10.0.0.8", number), process)
        self.opened_at = 0
        self.sequence = 0
        self.parts = PartReceiver()


class Crowd:
    """Request number n of a list comes from caller n, round and round."""

    def __init__(
        self, cluster: InMemoryCluster, callers: int = 1, *, are_applications: bool = False
    ) -> None:
        self.cluster = cluster
        self.leader = self.cluster.leader()
        self.seen: set[type] = set()
        """The types of all requests, actions and operations that a replica has got."""
        self.results: dict[tuple[Origin, int], Any] = {}
        """By caller, and the number of the request or the negative sequence number."""
        self.pages: list[w.RangePage] = []
        self._numbers = itertools.count(1)
        self._inboxes: dict[str, deque[AddressedMessage | ReceivedRequest]] = {}
        self._callers: dict[Origin, Caller] = {}
        for name, node in self.cluster.nodes.items():
            self._inboxes[name] = deque()
            self._note_operations(node.state)
        self.administrator = self.connect(1, are_applications=False)[0]
        self.callers = self.connect(callers, are_applications=are_applications)

    def _note_operations(self, state: ReplicatedState) -> None:
        decode = state._decode

        def noting_decode(data: bytes) -> Command:
            command = decode(data)
            self.seen.add(type(command[4]))
            return command

        state._decode = noting_decode

    # ---- what a store has at the start. It is put there directly, which is much faster.

    @property
    def store(self) -> KeyValueStore:
        """That of the leader."""
        return self.leader.state.store

    @property
    def stores(self) -> list[KeyValueStore]:
        return [node.state.store for node in self.cluster.nodes.values()]

    def add_keys(self, keys: Sequence[bytes], value: bytes = VALUE, lease: int = 0) -> None:
        """They must be in order, and above all keys so far."""
        record = record_of(1, KeyValue(b"", value, 1, 1, 1, lease))
        for store in self.stores:
            store.records.append(keys, [record] * len(keys))
            if lease:
                store.long_heads_bytes += (len(record) - len(value) - REVISION_BYTES) * len(keys)
                name = lease_name(lease)
                store.leases.index.append([name + one for one in keys], [b""] * len(keys))

    def add_times(self, names: Sequence[bytes], ttl_ms: int, *, are_leases: bool) -> None:
        """Times to live of keys or of leases. The leader learns of them like a new one."""
        times = TtlsSlice(0, names, [(1).to_bytes(8) + ttl_ms.to_bytes(8)] * len(names))
        for store in self.stores:
            (store.leases.times if are_leases else store.ttls).load(times)
        service = self.leader.replica.service
        (service.lease_expiry if are_leases else service.ttl_expiry).lead()

    def add_history(self, keys: Iterable[bytes]) -> int:
        """Change these keys. Returns the revision before."""
        before = self.store.revision
        self.execute([Put(b"history", b"")], [self.administrator])
        for one in keys:
            self.store.put(one, b"new", self.store.changed_at)
        return before

    # ---- callers

    def connect(self, count: int, *, are_applications: bool) -> list[Caller]:
        """New callers, with open sessions."""
        callers = [
            Caller(next(self._numbers), is_application=are_applications) for _ in range(count)
        ]
        self._callers.update((one.origin, one) for one in callers)
        writes = [self._write([opening(one.client_id)]) for one in callers]
        for caller, result in zip(callers, self.ask(writes, callers), strict=True):
            caller.opened_at = result.revision
        return callers

    def _write(self, commands: Sequence[Command]) -> w.Write:
        self.seen.update(type(command.operation) for command in commands)
        return w.Write(self.leader.process, 1, tuple(map(encode_command, commands)))

    def write(self, caller: Caller, operations: Sequence[Operation]) -> w.Write:
        """The next commands of a caller, which has all earlier results."""
        first = caller.sequence + 1
        session = (caller.client_id, caller.opened_at)
        caller.sequence += len(operations)
        numbered = enumerate(operations, first)
        return self._write([Command(*session, number, first, one) for number, one in numbered])

    def writes(self, operations: Sequence[Operation]) -> list[w.Request]:
        """Each caller sends these in one Write."""
        return [self.write(caller, operations) for caller in self.callers]

    def execute(self, operations: Sequence[Operation], callers: Sequence[Caller] = ()) -> list[Any]:
        """Each operation is the Write of another caller. Returns their results."""
        pairs = zip(callers or self.callers, operations, strict=False)
        return self.ask([self.write(caller, [one]) for caller, one in pairs], callers)

    def administer(self, action: admin_wire.AdminAction) -> list[Any]:
        """All callers request this at once."""
        for _ in range(20):
            challenges = self.ask([admin_wire.ChallengeRequest(0)] * len(self.callers))
            answers = self.ask([admin_wire.Admin(0, one.challenge, action) for one in challenges])
            if set(answers) != {w.RefusalReason.NOT_READY}:
                break
            self.run(100_000)
        return answers

    def ask(
        self,
        requests: Sequence[w.Request],
        callers: Sequence[Caller] = (),
        node: Node | None = None,
    ) -> list[Any]:
        """Send requests at once. Returns the result of each command, get and other request."""
        return self.send(requests, callers, node)()

    def send(
        self,
        requests: Sequence[w.Request],
        callers: Sequence[Caller] = (),
        node: Node | None = None,
    ) -> Callable[[], list[Any]]:
        """Send requests. The function that is returned repeats them until all are answered."""
        sent = [
            (caller.origin, *self._numbered(request))
            for caller, request in zip(itertools.cycle(callers or self.callers), requests)
        ]
        wanted = [(origin, number) for origin, _, numbers in sent for number in numbers]
        for one in wanted:
            self.results.pop(one, None)
        self.post([(origin, request) for origin, request, _ in sent], node)

        def results() -> list[Any]:
            missing = wanted.copy()
            end_us = self.cluster.now_us + PATIENCE_US

            def is_done() -> bool:
                while missing and missing[-1] in self.results:
                    missing.pop()
                return not missing

            while not self.run(REPEATED_WITHIN_US // 2, is_done):
                assert self.cluster.now_us < end_us, f"{missing[-1]} gets no answer"
                late = [
                    (origin, request)
                    for origin, request, numbers in sent
                    if not all((origin, number) in self.results for number in numbers)
                ]
                self.post(late, node)
            return [self.results[one] for one in wanted]

        return results

    def _numbered(self, request: Any) -> tuple[w.Request, list[int]]:
        if isinstance(request, w.Write):
            return request, [-int.from_bytes(data[24:32]) for data in request.commands]
        if isinstance(request, w.Read):
            gets = tuple([w.GetRequest(at + next(self._numbers), key) for at, key in request.gets])
            return w.Read(request.stale, gets), [get.request for get in gets]
        number = request.request + next(self._numbers)
        return request._replace(request=number), [number]

    def post(self, requests: Sequence[tuple[Origin, w.Request]], node: Node | None = None) -> None:
        """Large requests become parts. Their last parts arrive together, as late as possible."""
        inbox = self._inboxes[(node or self.leader).name]
        last = []
        size = self.cluster.body_bytes - PART_BYTES_OVERHEAD
        for origin, request in requests:
            self.seen.update((type(request), type(getattr(request, "action", None))))
            body = encode_message(request)
            datagrams = [decode_request(body)]  # it must be within the limits
            if len(body) > self.cluster.body_bytes:
                transfer = FIRST_TRANSFER + next(self._numbers)
                count = -(-len(body) // size)
                datagrams = [
                    w.Part(transfer, at, count, len(body), body[at * size : (at + 1) * size])
                    for at in range(count)
                ]
                self.seen.add(w.Part)
            inbox.extend(ReceivedRequest(origin, one, CLUSTER) for one in datagrams[:-1])
            last.append(ReceivedRequest(origin, datagrams[-1], CLUSTER))
        while inbox and len(requests) > 1 and len(inbox) + len(last) > DATAGRAMS_PER_WAKEUP:
            self._iterate(node or self.leader)
        inbox.extend(last)

    def _receive(self, node: Node) -> None:
        answers = node.answers
        node.answers = []
        transfers: dict[Origin, set[int]] = {}
        for origin, answer in answers:
            if not isinstance(answer, w.Part):
                self._note(origin, answer)
                continue
            transfers.setdefault(origin, set()).add(answer.transfer)
            if body := self._callers[origin].parts.receive(b"", answer, self.cluster.now_us):
                self._note(origin, decode_answer(body))
        for origin, numbers in transfers.items():
            for one in self._callers[origin].parts.acknowledgements(b"", sorted(numbers)):
                self.seen.add(type(one))
                self._inboxes[node.name].append(ReceivedRequest(origin, one, CLUSTER))

    def _note(self, origin: Origin, answer: Any) -> None:
        results = self.results
        if isinstance(answer, w.WriteAnswer):
            results.update({(origin, -one.sequence): one for one in answer.results})
        elif isinstance(answer, w.SessionOpened):
            results[origin, 0] = w.WriteResult(0, Outcome.DONE, answer.opened_at)
        elif isinstance(answer, w.ReadAnswer):
            results.update({(origin, one.request): one for one in answer.results})
        elif isinstance(answer, w.WriteRefused | w.RequestRefused):
            is_write = isinstance(answer, w.WriteRefused)
            numbers = [-one for one in answer.sequences] if is_write else answer.requests
            if answer.reason is not w.RefusalReason.OVERLOADED:
                results.update({(origin, one): answer.reason for one in numbers})
        elif isinstance(answer, w.CalledBatch):
            results.update({(origin, -one.sequence): one for one in answer.answers})
        elif isinstance(answer, w.Called):
            results[origin, -answer.sequence] = answer
        elif isinstance(answer, w.RangePage) and not answer.is_last:
            self.pages.append(answer)
        elif not isinstance(answer, w.PartsArrived):
            results[origin, answer.request] = answer

    # ---- replicas

    def run(self, duration_us: int, is_done: Callable[[], object] = bool) -> bool:
        """Let time pass. Returns True as soon as `is_done`."""
        cluster = self.cluster
        end_us = cluster.now_us + duration_us
        while not is_done():
            nodes = cluster.nodes.values()
            due = [0 if self._inboxes[one.name] else one.replica.next_deadline() for one in nodes]
            cluster.now_us = max(cluster.now_us, min(*due, end_us))
            if cluster.now_us >= end_us:
                return False
            for node, due_us in zip(nodes, due, strict=True):
                if due_us <= cluster.now_us:
                    self._iterate(node)
        return True

    def run_until(self, is_done: Callable[[], object]) -> None:
        assert self.run(PATIENCE_US, is_done)

    def settle(self) -> None:
        """Let the replicas finish all work that they can do now."""
        nodes = self.cluster.nodes.values()
        self.run_until(
            lambda: (
                not any(self._inboxes.values())
                and all(node.replica.next_deadline() > self.cluster.now_us for node in nodes)
            )
        )

    def _iterate(self, node: Node) -> None:
        inbox = self._inboxes[node.name]
        batch = [inbox.popleft() for _ in range(min(len(inbox), DATAGRAMS_PER_WAKEUP))]
        messages = [one for one in batch if isinstance(one, AddressedMessage)]
        requests = join_runs([one for one in batch if isinstance(one, ReceivedRequest)], 1)
        self.cluster.iterate(node, messages, requests)

        for one in node.take_messages():
            datagram = Datagram(node.name, one.receiver.name, one.message)
            self.cluster.network.carry(datagram, self._inboxes[one.receiver.name].append, one)
        self._receive(node)
