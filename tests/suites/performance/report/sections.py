"""The tables of the results: their rows, and what a reader must know about their loads."""

from collections import defaultdict
from collections.abc import Sequence
from typing import NamedTuple

from tests.suites.performance.report.data import Results
from tests.suites.performance.report.rows import Compared, Row

ETCD = "etcd"
ZOOKEEPER = "ZooKeeper"
RELEASE = "baseline release"
TWO_WRITES = "two writes"
LOCKS = (
    Row("lock-one-name-1", "1 caller, one name", headline="a lock, taken by one caller"),
    Row("lock-new-names-1", "1 caller, a new name each time"),
    Row(
        "lock-new-names-8", "8 callers, a new name each time", headline="separate locks, 8 callers"
    ),
    Row("lock-one-name-2", "2 callers, one name"),
    Row("lock-one-name-8", "8 callers, one name", headline="one lock, 8 callers in turn"),
)
WATCH = Row("watch-delay", "median delay", "p50_ms", "a change reaches a watch")


class Section(NamedTuple):
    title: str
    text: str
    rows: Sequence[Row]
    other: str = ETCD
    ours: str = "raftudp"


def _beside(row: Row, *peers: str) -> list[Row]:
    """The row for each peer. Only other systems are in the headlines."""
    return [
        row._replace(
            title=f"{row.title} ({peer})",
            headline=row.headline if peer in (ETCD, ZOOKEEPER) else "",
            peer=peer,
        )
        for peer in peers
    ]


SECTIONS = (
    Section(
        "Reads and writes",
        "Each store is used with its own protocol and load generator. A client has its own"
        " connection or socket, and one request at a time. So each store runs at its own highest"
        " rate. etcd's load generator rounds times to 0.1 ms. The last row includes the start of"
        " the program.",
        (
            Row("own-write-one", "writes from one client", headline="writes from one client"),
            Row("own-write-one", "median of writes from one client", "p50_ms"),
            Row("own-write-clients", "writes from 64 clients", headline="writes from 64 clients"),
            Row("own-write-clients", "p99 of writes from 64 clients", "p99_ms"),
            Row("own-write-crowd", "writes from 1,000 clients"),
            Row("own-read-one", "reads from one client", headline="reads from one client"),
            Row("own-read-clients", "reads from 64 clients"),
            Row("footprint", "`raftudp get` against `etcdctl get`", "get_ms"),
        ),
    ),
    Section(
        "Delay of a watch",
        "One Python process changes a key about 30 times a second. The delay is the time from the"
        " start of its call until another process has the value. kazoo's `DataWatch` needs a read"
        " for this, because ZooKeeper's notification has no value.",
        _beside(WATCH, ZOOKEEPER, RELEASE),
        "other side",
    ),
    Section(
        "Locks",
        "The figures are empty `with` blocks a second. Each caller is a Python process with a"
        " blocking client of its own, which stays connected to the leader. All sides take turns in"
        ' each round. With one name, a round checks that the fencing tokens rise. "Two writes" are'
        " a `put` and a `delete` in raftudp, which is the least that a lock can cost.\n\n"
        "etcd is called through its service Lock, in JSON, with one lease for each caller."
        " ZooKeeper is called through kazoo's `Lock`, which needs one more write for a new name. It"
        " first gets over 30,000 unmeasured requests, because Java starts slowly.",
        [
            *(one for row in LOCKS[:2] for one in _beside(row, TWO_WRITES)),
            *(one for row in LOCKS for one in _beside(row, ETCD, ZOOKEEPER, RELEASE)),
        ],
        "other side",
    ),
    Section(
        "Large values",
        "The same load generators have 16 clients, or four with 1 MB.",
        (
            Row("own-write-4kB", "writes of 4 kB"),
            Row("own-write-20kB", "writes of 20 kB"),
            Row("own-write-1MB", "writes of 1 MB"),
        ),
    ),
    Section(
        "From Python",
        "The threads of one program share a blocking `Client`, and its asyncio tasks an"
        " `AsyncClient`. For etcd they share a connection of grpcio, and do not decode the"
        " answers.",
        (
            Row("asyncio-write-64B", "writes from 64 asyncio tasks"),
            Row("threads-read-1MB", "reads of 1 MB from 2 threads"),
        ),
    ),
    Section(
        "A client with a mirror",
        "One thread calls `get` of a blocking `Client`. Both sides use the same cluster of raftudp."
        " The first client also has an open mirror of a prefix that has no keys. A read of"
        " the mirror itself needs no request, and is not measured.",
        (Row("mirror-read", "median of reads by a client that has a mirror", "p50_ms"),),
        "without a mirror",
        "with a mirror",
    ),
    Section(
        "Transactions, leases and watches",
        "raftudp gets 64 requests at a time from one `AsyncClient`, and etcd from 64 clients of"
        " its load generator. Neither store replicates the renewal of a lease.",
        (
            Row("own-transaction", "transactions of three puts"),
            Row("own-lease", "renewals of leases"),
            Row("own-watch", "events for 100 watches of one key"),
        ),
    ),
    Section(
        "Through a gateway",
        "The same program calls etcd, or one gateway in front of raftudp. It is etcd's load"
        " generator, or a small Python client for loads that this can't make. Each caller has a"
        " connection. The last row compares the HTTP gateway, which checks a token, with etcd's"
        " JSON API. The others use etcd's API over gRPC.",
        (
            Row(
                "api-write-one", "writes from one caller", headline="one writer through etcd's API"
            ),
            Row("api-write-64", "writes from 64 callers"),
            Row("api-read-different", "reads of different keys from 64 callers"),
            Row("api-range", "ranges of 100 keys from 16 callers"),
            Row("http-write", "writes over HTTP from 32 callers"),
        ),
    ),
    Section(
        "Under Kubernetes",
        "48 callers patch 5,000 ConfigMaps of 2 kB through three real API servers. Each API"
        " server knows all three etcd gateways, or all three members of etcd. The API servers"
        " share the processors with the store. Rounds are three times as long as usual.",
        (
            Row("kubernetes", "updates"),
            Row("kubernetes", "processor time of the store for an update", "servers_us"),
        ),
    ),
    Section(
        "Failover",
        "The leader is killed with `kill -9`, once in each round. The time depends mostly on the"
        " election timeout, whose default is longer in etcd. Both stores let you change it. etcd's"
        " caller tries again every 50 ms.",
        (Row("failover", "time until the next write", "time_s", "pause after the leader dies"),),
    ),
    Section(
        "Planned stop",
        "The leader gets SIGTERM, once in each round, while a client writes a key every 10 ms. A"
        " pause is the time between two answers or two changes, so it is about 10 ms without a"
        " stop. The key of the quiet watch is written once, when the leader's process has ended."
        " Its delay counts from the start of that write.\n\n"
        "The writer and each watch have their own asyncio client, in one Python process. etcd's"
        " clients use grpcio, are connected to all members, and begin at a follower."
        " This favours etcd's watches, because their connections stay open. Its clients go to the"
        " next member at once after an error, or when a write has had no answer for 50 ms. Unlike"
        " in raftudp, such a write can be applied twice. A watch resumes after its last change.",
        (
            Row("planned-stop", "longest pause of the writes", "put_ms"),
            Row(
                "planned-stop",
                "longest pause of a watch of that key",
                "watch_ms",
                "pause of a watch in a planned stop",
            ),
            Row("planned-stop", "delay of a quiet watch after the next write", "quiet_watch_ms"),
        ),
    ),
    Section(
        "One caller under loss",
        "One Python caller uses emulated links that all lose 1% of their packets. Only those of the"
        " last row have a delay. A round has 400 calls, 200 changes for the local watch, and 100"
        " for the other rows. The slowest 2% are given as their mean. The medians show the time"
        " without a loss: etcd hands a lock over slowly even then.",
        (
            Row(
                "loss-put",
                "slowest 2% of writes",
                "slowest_ms",
                "slowest 2% of writes at 1% packet loss",
            ),
            Row("loss-put", "median of writes", "p50_ms"),
            Row("loss-get", "slowest 2% of reads", "slowest_ms"),
            Row("loss-follower-down", "slowest 2% of writes, one follower down", "slowest_ms"),
            Row("loss-lock", "slowest 2% of a lock's handovers", "slowest_ms"),
            Row("loss-lock", "median of a lock's handovers", "p50_ms"),
            Row("loss-watch", "slowest 2% from a write to a watch", "slowest_ms"),
            Row("loss-distant-watch", "the same with round trips of 30 ms", "slowest_ms"),
        ),
    ),
    Section(
        "Lossy links",
        "16 Python clients write over emulated links with a round trip of 30 ms and 100 Mbit/s."
        " All links lose packets at random, in both directions. Rounds are four times as long as"
        " usual. At 1% loss, p99 lies at the edge of the writes that wait for a timeout, and jumps"
        " between two values. So that row has the mean of the slowest 5%, which includes them all.",
        (
            Row("loss-1", "slowest 5% of writes at 1% loss", "slowest_ms"),
            Row("loss-5", "median of writes at 5% loss", "p50_ms"),
            Row("loss-5", "p99 of writes at 5% loss", "p99_ms"),
        ),
    ),
    Section(
        "Large transfers",
        "On the same links without loss, a backup from replicas without disks is compared with"
        " one plain TCP stream that uses BBR.",
        (Row("distant-backup", "a backup of 20 MB against a TCP stream", "time_s"),),
        "TCP",
    ),
    Section(
        "Backup, restore and restart",
        "The store has 200,000 keys with values of 250 bytes. A restore begins with no running"
        " server, and a restart follows `kill -9` of all. Both end with the first successful read."
        " etcd's own backup is its snapshot, so it has one time for both restores.",
        (
            Row("restores", "backup", "backup_time_s"),
            Row(
                "restores", "restore of its own backup", "restore_time_s", "restore of 200,000 keys"
            ),
            Row("restores", "restore of etcd's snapshot", "move_time_s"),
            Row("restores", "restart of all servers", "restart_time_s"),
            Row("restores", "catch-up of an empty server", "catch_up_time_s"),
        ),
    ),
    Section(
        "Memory",
        "This is the resident memory of the largest server. The 200,000 keys are those above,"
        " after the restart and a read of all. etcd's figure includes mapped pages of its file,"
        " which the kernel can reclaim. raftudp keeps all data in memory, and under writes also a"
        " history of changes.",
        (
            Row("footprint", "an empty server", "server_bytes"),
            Row("footprint", "an empty server with raftudp's etcd gateway", "with_gateway_bytes"),
            Row("restores", "a server with 200,000 keys", "server_bytes"),
        ),
    ),
    Section(
        "Counters and queues",
        "Each caller or worker is a Python process with a blocking client of its own. All callers"
        " add to one counter. The jobs have 64 bytes and do nothing, so workers conflict as often"
        " as possible. They are added 200 at a time, because kazoo's queue gets slower with its"
        " length. The time to add them does not count. Each round checks that the counter is exact,"
        " and that each job ran once.\n\n"
        "kazoo's clients go straight to the leader of three ZooKeepers. Its `Counter` repeats a"
        " call after each conflict, with pauses of up to a second. Its `LockingQueue` also keeps a"
        " job until it is finished. An unmeasured load comes first, because Java starts slowly.",
        (
            Row("kazoo-increments", "increments from 16 callers", headline="counter, 16 callers"),
            Row("kazoo-jobs", "jobs of 8 workers"),
        ),
        ZOOKEEPER,
    ),
    Section(
        "Counters and queues on Redis",
        "The loads are the same. Redis is a single server without a replica, with `appendfsync"
        " always`. Its counter is `INCR`, and its queue is RQ. RQ runs `SimpleWorker` without its"
        " log of each job: the default worker forks for each job, and is slower. RQ also stores a"
        " result for each job, which raftudp doesn't. The last row is the median time from the call"
        " that adds a job to the start of its function, for jobs that are at least 0.1 s apart.",
        (
            Row("rq-increments", "increments from 16 callers", headline="counter, 16 callers"),
            Row("rq-jobs", "jobs of 8 workers"),
            Row("rq-start", "time until one of 16 idle workers starts a job", "p50_ms"),
        ),
        "Redis",
    ),
    Section(
        "Start of a command",
        "Both are whole processes of the same Python, with cached byte code. No Python program can"
        " be faster than the empty one, so only the ratio matters here.",
        (Row("start", "`raftudp get` against `python -c pass`", "get_ms"),),
        "Python",
    ),
    Section(
        "Compared with PySyncObj",
        "PySyncObj is a Raft library for Python. Both run without disks here. PySyncObj gets its"
        " commands inside the leader's process. With its default settings it sends them on a"
        " timer, which limits its rate.",
        (Row("pysyncobj-write-64B", "64 writes at a time"),),
        "PySyncObj",
    ),
    Section(
        "Compared with the baseline release",
        "Each side has its own replicas, gateways and clients. Under the steady load, 48 clients"
        " write about 500 times a second at random moments, and three watch all keys.",
        (
            Row("release-write-one", "writes from one client"),
            Row("release-serial", "one writer beside 50 clients that write 20 times a second"),
            Row("release-write-few", "writes from 8 clients"),
            Row("release-write-clients", "writes from 64 clients"),
            Row("release-steady", "processor time of a write under a steady load", "servers_us"),
            Row("release-steady", "median of writes under a steady load", "p50_ms"),
            Row("release-write-20kB", "writes of 20 kB"),
            Row("release-write-1MB", "writes of 1 MB"),
            Row("release-threads-read-1MB", "reads of 1 MB from 2 threads"),
            Row("release-increments", "increments from 16 callers"),
            Row("release-jobs", "jobs of 8 workers"),
            Row("release-footprint", "`raftudp get`, with its start", "get_ms"),
            Row("release-api-write-64", "64 writers through etcd's API"),
            Row("release-restores", "restore of etcd's snapshot", "move_time_s"),
            Row("release-restores", "restore of its own backup", "restore_time_s"),
            Row("release-kubernetes", "Kubernetes updates"),
            Row("release-kubernetes", "processor time per Kubernetes update", "servers_us"),
        ),
        RELEASE,
    ),
    Section(
        "Compared with itself",
        "Both clusters run the same code, so any difference is an error of the method.",
        (Row("same-code-write-one", "writes from one client"),),
        "second cluster",
    ),
)
ROWS = [row for section in SECTIONS for row in section.rows]
RELEASE_ROWS = [row for one in SECTIONS for row in one.rows if RELEASE in (row.peer, one.other)]


class Headline(NamedTuple):
    title: str
    other: str
    compared: Compared
    machine: str
    own_version: str

    @property
    def label(self) -> str:
        return self.title if self.other == ETCD else f"{self.title} ({self.other})"


def headlines(results: Results) -> list[Headline]:
    """The main figures, as far as they were measured, each with its strongest peer."""
    by_title = defaultdict(list)
    for section in SECTIONS:
        for row in section.rows:
            if row.headline and (one := row.compared(results)):
                other = row.peer or section.other
                load = results[row.load]
                headline = Headline(row.headline, other, one, load.machine, load.own_version)
                by_title[row.headline].append(headline)
    return [min(rows, key=lambda row: row.compared.advantage.mean) for rows in by_title.values()]
