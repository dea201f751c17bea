"""A leader that gets requests while it is busy."""

from raftudp.core.store.commands import Operation, Put
from raftudp.core.store.keys import commands as k
from raftudp.core.store.keys.leases import lease_name
from raftudp.feature_level import LEVEL_SUPPORTED
from raftudp.formats.wire import client_messages as w
from raftudp.limits import TOKEN_RECORD_PREFIX
from tests.in_memory_cluster import ELECTION_US, only
from tests.server.replica.long_commands import begin, set_all, small_shares

TOKEN = TOKEN_RECORD_PREFIX + b"app"
GET_TOKEN = w.Read(False, (w.GetRequest(1, TOKEN),))


class BusyLeader:
    """It has a token, and the lease 7 with one key."""

    def __init__(self, level: int = LEVEL_SUPPORTED) -> None:
        self.cluster = small_shares(level=level)
        self.leader = self.cluster.leader()
        self.cluster.raise_level(level)
        self.writer = self.cluster.connect()
        self.reader = self.cluster.connect()
        leased = k.Txn((), (k.PutKey(b"leased", b"", 7),))
        self.writer.execute(Put(TOKEN, b"old"), k.GrantLease(7, 10_000), leased)
        self.finish()
        assert self.leader.state.level == level

    def begin(self, *waiting: Operation) -> None:
        """Begin a long command. These are committed behind it."""
        begin(self.writer, set_all(b"long"))
        for operation in waiting:
            self.writer.execute(operation)

    def ask(self, request: w.Request) -> list[w.Answer]:
        """The answers that come before the end of the long command."""
        answers = self.reader.send(self.leader, request)
        for _ in range(6):
            self.leader.replica.handle([], [], self.cluster.now_us)
        assert self.leader.state.is_half_applied
        return [*answers, *self.reader.take(self.leader)]

    def renew(self, *leases: int) -> tuple[int | None, ...]:
        request = w.renewal_of(b"".join(map(lease_name, leases)))
        return only(self.ask(request), w.RenewalAnswer).ttls_ms

    def finish(self) -> list[w.Answer]:
        self.cluster.run(ELECTION_US // 10)
        assert not len(self.leader.replica.service.reads)
        return self.reader.take(self.leader)
