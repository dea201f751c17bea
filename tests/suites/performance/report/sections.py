"""The tables of the results: their rows, and what a reader must know about their loads."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from tests.suites.performance.report.data import Results
from tests.suites.performance.report.rows import Compared, Row


class Section(NamedTuple):
    title: str
    text: str
    rows: Sequence[Row]
    other: str = "etcd"


SECTIONS = (
    Section(
        "Reads and writes",
        "Each store is used with its own protocol and load generator. A client has its own"
        " connection or socket, and one request at a time unless the row says more.",
        (
            Row("own-write-one", "writes from one client", headline="writes from one client"),
            Row("own-write-clients", "writes from 64 clients", headline="writes from 64 clients"),
            Row("own-write-1000-clients", "writes from 1,000 clients"),
            Row("own-write-1000-at-once", "writes from one client, 1,000 at a time"),
            Row("own-read-one", "reads from one client", headline="reads from one client"),
            Row("own-read-clients", "reads from 64 clients", headline="reads from 64 clients"),
            Row("own-write-clients", "processor time of a write with 64 clients", "servers_us"),
            Row("own-read-clients", "processor time of a read with 64 clients", "servers_us"),
        ),
    ),
    Section(
        "Latency",
        "These times are from the rounds above, so each store runs at its own highest rate."
        " etcd's load generator rounds to 0.1 ms. The last row includes the start of the program.",
        (
            *(
                Row(f"own-{kind}-{load}", f"{share} of {kind}s from {clients}", figure)
                for kind in ("write", "read")
                for load, clients in (("one", "one client"), ("clients", "64 clients"))
                for share, figure in (("median", "p50_ms"), ("p99", "p99_ms"))
            ),
            Row("footprint", "`raftudp get` against `etcdctl get`", "get_ms"),
        ),
    ),
    Section(
        "Size of values",
        "One client of the same load generators has 64 requests at a time, or two with 1 MB.",
        (
            Row("own-write-64B", "writes of 64 bytes"),
            Row("own-write-4kB", "writes of 4 kB"),
            Row("own-write-20kB", "writes of 20 kB"),
            Row("own-write-1MB", "writes of 1 MB", headline="writes of 1 MB"),
            Row("own-read-64B", "reads of 64 bytes"),
            Row("own-read-4kB", "reads of 4 kB"),
            Row("own-read-20kB", "reads of 20 kB"),
            Row("own-read-1MB", "reads of 1 MB"),
        ),
    ),
    Section(
        "From Python",
        "The threads of one program share a blocking `Client`, and its asyncio tasks an"
        " `AsyncClient`. For etcd they share a connection of grpcio, and do not decode the"
        " answers.",
        (
            Row("threads-write-one", "writes from one thread"),
            Row("threads-write-64B", "writes from 64 threads"),
            Row("asyncio-write-64B", "writes from 64 asyncio tasks"),
            Row("threads-write-1MB", "writes of 1 MB from 2 threads"),
            Row("asyncio-write-1MB", "writes of 1 MB from 2 asyncio tasks"),
            Row("threads-read-one", "reads from one thread"),
            Row("threads-read-64B", "reads from 64 threads"),
            Row("asyncio-read-64B", "reads from 64 asyncio tasks"),
            Row("threads-read-1MB", "reads of 1 MB from 2 threads"),
            Row("asyncio-read-1MB", "reads of 1 MB from 2 asyncio tasks"),
        ),
    ),
    Section(
        "Transactions, leases and watches",
        "raftudp gets 64 requests at a time from one `AsyncClient`, and etcd from 64 clients of"
        " its load generator. Neither store replicates the renewal of a lease. The renewal of a"
        " key's time to live is a replicated write. etcd has none, so it renews a lease there.",
        (
            Row("own-transaction", "transactions of three puts"),
            Row("own-lease", "renewals of leases"),
            Row("own-lease", "processor time to renew a lease", "servers_us"),
            Row("own-renewal", "renewals of times to live"),
            Row("own-renewal", "processor time to renew a time to live", "servers_us"),
            Row("own-watch", "events for 100 watches of one key"),
        ),
    ),
    Section(
        "Over HTTP",
        "One HTTP gateway, which checks a token, is compared with etcd's JSON API.",
        (
            Row("http-write", "writes from 32 callers"),
            Row("http-read", "reads from 32 callers"),
        ),
    ),
    Section(
        "Through etcd's API",
        "The same program calls etcd, or one etcd gateway in front of raftudp. It is etcd's load"
        " generator, or a small Python client for loads that this can't make. There are 64 callers"
        " with a connection each, unless the row has another number. Kubernetes' update is a"
        " transaction that compares a key's revision and puts 2 kB. Watches share ten connections.",
        (
            Row(
                "api-write-one", "writes from one caller", headline="one writer through etcd's API"
            ),
            Row("api-write-64", "writes from 64 callers", headline="64 writers through etcd's API"),
            Row("api-write-500", "500 writers on 5 connections"),
            Row("api-write-4kB", "writes of 4 kB"),
            Row("api-write-1MB", "writes of 1 MB from 2 callers"),
            Row("api-transaction", "transactions of one put"),
            Row("api-three-puts", "transactions of three puts"),
            Row("api-update", "Kubernetes' updates"),
            Row("api-read-one", "reads from one caller"),
            Row("api-read-64", "reads of one key"),
            Row("api-read-different", "reads of different keys"),
            Row("api-read-old", "reads at a revision 100,000 changes back"),
            Row("api-range", "ranges of 100 keys from 16 callers"),
            Row("api-large-range", "processor time of one range of 100,000 keys", "servers_us"),
            Row("api-watch-create", "processor time to create 1,000 watches", "servers_us"),
            Row("api-watch-event", "processor time to send 100 kB to 1,000 watches", "servers_us"),
        ),
    ),
    Section(
        "Under Kubernetes",
        "48 callers patch 5,000 ConfigMaps of 2 kB through three real API servers. Each API"
        " server knows all three etcd gateways, or all three members of etcd. The API servers"
        " share the processors with the store. Rounds are six times as long as usual.",
        (
            Row("kubernetes", "updates"),
            Row(
                "kubernetes",
                "processor time of the store for an update",
                "servers_us",
                "processor time per Kubernetes update",
            ),
        ),
    ),
    Section(
        "Failover",
        "The leader is killed with `kill -9`, in three times as many rounds as usual. The time"
        " depends mostly on the election timeout, whose default is longer in etcd. Both stores let"
        " you change it. etcd's caller tries again every 50 ms.",
        (Row("failover", "time until the next write", "time_s", "pause after the leader dies"),),
    ),
    Section(
        "Lossy links",
        "16 Python clients write over emulated links with a round trip of 30 ms and 100 Mbit/s."
        " All links lose packets at random, in both directions. Rounds are four times as long as"
        " usual.",
        (
            Row("loss-1", "median of writes at 1% loss", "p50_ms"),
            Row("loss-1", "p99 of writes at 1% loss", "p99_ms", "p99 of writes at 1% packet loss"),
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
            Row(
                "restores", "a server with 200,000 keys", "server_bytes", "memory with 200,000 keys"
            ),
        ),
    ),
    Section(
        "Compared with PySyncObj",
        "PySyncObj is a Raft library for Python. Both run without disks here. PySyncObj gets its"
        " commands inside the leader's process. With its default settings it sends them on a"
        " timer, which limits its rate.",
        (
            Row("pysyncobj-write-64B", "64 writes at a time"),
            Row("pysyncobj-write-1000-at-once", "1,000 writes at a time"),
        ),
        "PySyncObj",
    ),
    Section(
        "Compared with the previous release",
        "Each side has its own replicas, gateways and clients. Under the steady load, 48 clients"
        " write about 500 times a second at random moments, and three watch all keys.",
        (
            Row("release-write-one", "writes from one client"),
            Row("release-write-few", "writes from 8 clients"),
            Row("release-write-clients", "writes from 64 clients"),
            Row("release-steady", "processor time of a write under a steady load", "servers_us"),
            Row("release-steady", "median of writes under a steady load", "p50_ms"),
            Row("release-watch", "events for 100 watches of one key"),
            Row("release-api-write-64", "64 writers through etcd's API"),
            Row("release-api-read-64", "64 readers through etcd's API"),
            Row("release-kubernetes", "Kubernetes updates"),
            Row("release-kubernetes", "processor time per Kubernetes update", "servers_us"),
        ),
        "previous release",
    ),
)
ROWS = [row for section in SECTIONS for row in section.rows]


def headlines(results: Results) -> dict[str, Compared]:
    """The main figures, as far as they were measured."""
    return {row.headline: one for row in ROWS if row.headline and (one := row.compared(results))}
