"""Each read of each client, gateway and command is linearizable, unless it asks for stale data.

Each row reads twice. The first read shows the old data, and fills any cache. Then the leader is cut
off, and another one acknowledges new data. The reader has not seen that, so its monotonic reads
don't protect it. The second read must show the new data. Only a stale read, or a read of one
replica, shows the old data, which proves that a mistake in the other rows would be seen.

A new method, route or command needs a row, or a place in `WITHOUT_ROWS`.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any, NamedTuple
from unittest import mock

import pytest

import raftudp
from raftudp.cli.main import COMMANDS
from raftudp.client.inspection import explanation
from raftudp.gateways.etcd.calls.methods import METHODS
from raftudp.gateways.http.app import ROUTES
from raftudp_shell.parsing.command_table import command_tree
from tests.in_memory_blocking_client import STEP_US, TURN, all_clients_at
from tests.in_memory_cluster import InMemoryCluster
from tests.suites.features.both_clients import following
from tests.suites.features.subcommands import subcommand
from tests.suites.reads.outdated_leader import (
    KEY,
    LEASE,
    NEW,
    NEW_LEASE,
    OLD,
    TOKEN,
    cluster_with_old_data,
    replace_leader_and_write,
)
from tests.suites.reads.readers import (
    LATEST,
    AsyncReader,
    BlockingReader,
    CommandReader,
    EtcdCall,
    GrpcReader,
    HttpReader,
    JsonReader,
    Reader,
    ShellReader,
    settled,
)


class Signs(NamedTuple):
    """Patterns that tell whether an answer shows the old or the new data.

    In `new`, `{revision}` stands for the revision of the new data.
    """

    old: str
    new: str


TEXT = Signs(OLD, NEW)
COUNT = Signs(r"^2\b", r"^3\b")
LEASES = Signs(f"{LEASE}|{LEASE:x}", f"{NEW_LEASE}|{NEW_LEASE:x}")
REVISION = Signs(r"revision: \d", r"revision: {revision}\b")
NEW_KEY = f"app/{NEW}"
"""Only the new data has this key. It has a lease."""


class Row(NamedTuple):
    """One way to read."""

    request: Any
    signs: Signs = TEXT
    shows: str = NEW
    """The data that the second read must show."""
    name: str = ""
    """The method that the row calls, and then its variant. By default the request is the name."""


def calling(name: str, request: Any, signs: Signs = TEXT, shows: str = NEW) -> Row:
    return Row(request, signs, shows, name)


def etcd(name: str, /, signs: Signs = TEXT, shows: str = NEW, **fields: Any) -> Row:
    return Row(EtcdCall(name.split(maxsplit=1)[0], fields), signs, shows, name)


async def first_change(watch: Any) -> object:
    change = await settled(following(watch))
    await settled(watch.close())
    return change


async def first_contents(opening: Any) -> object:
    mirror = await settled(opening)
    contents = mirror.copy()
    await settled(mirror.close())
    return contents


async def synced_contents(reader: BlockingReader, source: Any) -> object:
    """The first read opens a mirror, which then follows the first leader."""
    if reader.mirror is None:
        reader.mirror = await settled(source.mirror())
    pause = reader.mirror._pause

    async def pause_in_simulated_time(seconds: float) -> None:
        """The mirror's watch waits at the former leader, until the cluster's clock ends that."""
        with TURN:
            reader.cluster.run(STEP_US)
        await pause(seconds)

    # Otherwise the watch's overdue answer would make even a stale read avoid the former leader.
    await settled(reader.client.store(reader.server))

    with mock.patch.object(reader.mirror, "_pause", pause_in_simulated_time):
        await settled(reader.mirror.sync())
    return reader.mirror.copy()


def view(reader: BlockingReader) -> Any:
    return reader.client.view("app/", str)


def jobs(reader: BlockingReader) -> Any:
    return reader.client.queue("jobs/", str)


OF_BOTH_CLIENTS = [
    calling("get", lambda it: it.client.get(KEY)),
    calling("get stale", lambda it: it.client.get(KEY, stale=True), shows=OLD),
    calling("get at a revision", lambda it: it.client.get(KEY, revision=it.revision)),
    calling("list", lambda it: it.client.list("app/")),
    calling("list stale", lambda it: it.client.list("app/", stale=True), shows=OLD),
    calling("list at a revision", lambda it: it.client.list(revision=it.revision)),
    calling("list_names", lambda it: it.client.list_names("app/")),
    calling("list_names stale", lambda it: it.client.list_names("app/", stale=True), shows=OLD),
    calling("read_page", lambda it: it.client.read_page("app/")),
    calling("read_page of one", lambda it: it.client.read_page("", server=it.server), shows=OLD),
    calling("store", lambda it: it.client.store(it.server), shows=OLD),
    calling("count", lambda it: it.client.count("app/"), COUNT),
    calling("lifetime", lambda it: it.client.lifetime(NEW_KEY), Signs("None", r"^\d")),
    calling(
        "transact without changes",
        lambda it: it.client.transact({KEY: NEW}),
        Signs("done=False", "done=True"),
    ),
    calling("update without a change", lambda it: it.client.update(KEY, lambda value: value)),
    calling("ask", lambda it: it.client.ask("note")),
    calling("ask stale", lambda it: it.client.ask("note", stale=True), shows=OLD),
    calling("holder", lambda it: it.client.holder("nightly")),
    calling("lease_info", lambda it: it.client.lease_info(LEASE, keys=True)),
    calling("leases", lambda it: it.client.leases(), LEASES),
    calling("watch", lambda it: first_change(it.client.watch("app/"))),
    calling("watch of a key", lambda it: first_change(it.client.watch(KEY, exact=True))),
    calling("mirror", lambda it: first_contents(it.client.mirror("app/"))),
    calling("Mirror.sync", lambda it: synced_contents(it, it.client)),
    calling("TypedView.get", lambda it: view(it).get("colour")),
    calling("TypedView.items", lambda it: view(it).items()),
    calling("TypedView.watch", lambda it: first_change(view(it).watch())),
    calling("TypedView.mirror", lambda it: first_contents(view(it).mirror())),
    calling("TypedMirror.sync", lambda it: synced_contents(it, view(it))),
    calling("JobQueue.counts", lambda it: jobs(it).counts(), Signs("failed=1", "failed=2")),
    calling("JobQueue.failures", lambda it: jobs(it).failures()),
    calling("JobQueue.failed", lambda it: jobs(it).failed.items()),
]

OF_THE_BLOCKING_CLIENT = [
    calling(
        "lifetimes",
        lambda it: list(it.client.lifetimes([NEW_KEY.encode()])),
        Signs("None", r", \d"),
    ),
]

OF_HTTP = [
    Row(f"GET /v1/keys/{KEY}"),
    Row(f"GET /v1/keys/{KEY}?stale", shows=OLD),
    Row(f"GET /v1/keys/{KEY}?stale=false"),
    Row(f"GET /v1/keys/{KEY}?revision={{revision}}"),
    Row(f"GET /v1/keys/{NEW_KEY}?lifetime", Signs("^404", "raftudp-lifetime")),
    Row(f"GET /v1/keys/{KEY}\nIf-None-Match: OLD_ETAG", Signs("^304", NEW)),
    Row(f"GET /v1/keys/{KEY}\nIf-Match: OLD_ETAG", Signs(OLD, "^412")),
    Row(f"HEAD /v1/keys/{NEW_KEY}", Signs("^404", "^200")),
    Row(f"HEAD /v1/keys/{NEW_KEY}?stale", Signs("^404", "^200"), shows=OLD),
    Row(f"GET /v1/keys?key={KEY}"),
    Row(f"GET /v1/key?key={KEY}"),
    Row(f"GET /v1/key?key={KEY}&stale", shows=OLD),
    Row("GET /v1/keys"),
    Row("GET /v1/keys?prefix=app/&limit=1"),
    Row("GET /v1/keys?revision={revision}"),
    Row("GET /v1/watch?prefix=app/"),
    Row("GET /v1/leases", LEASES),
    Row(f"GET /v1/leases/{NEW_LEASE:016x}", Signs("^404", "^200")),
    Row(f"GET /v1/leases/{LEASE:016x}?keys"),
    Row("GET /v1/locks"),
    Row("POST /v1/ask"),
    Row("POST /v1/ask?stale", shows=OLD),
    Row(f"GET /v1/session\nAuthorization: Bearer {TOKEN}", name="GET /v1/session"),
    Row(f"GET /page/time-to-live?key={NEW_KEY}", Signs("null", r'"ttl_s": \d')),
]

ONE_KEY = {"key": KEY.encode()}
PREFIX = {"key": b"app/", "range_end": b"app0"}
IS_NEW = {**ONE_KEY, "target": 3, "value": NEW.encode()}
"""A comparison of the key's value."""
OF_ETCD = [
    etcd("KV/Range of a key", **ONE_KEY),
    etcd("KV/Range of a key, serializable", **ONE_KEY, serializable=True, shows=OLD),
    etcd("KV/Range of a key at a revision", **ONE_KEY, revision=LATEST),
    etcd("KV/Range of a prefix", **PREFIX),
    etcd("KV/Range of a prefix, serializable", **PREFIX, serializable=True, shows=OLD),
    etcd("KV/Range of the first key", **PREFIX, limit=1),
    etcd("KV/Range of a count", Signs("count: 2", "count: 3"), **PREFIX, count_only=True),
    etcd("KV/Txn of a key", success=[{"request_range": ONE_KEY}]),
    etcd("KV/Txn of a prefix", success=[{"request_range": PREFIX}]),
    etcd("KV/Txn of a comparison", Signs("header", "succeeded"), compare=[IS_NEW]),
    etcd(
        "KV/Txn that is only partly serializable",
        success=[{"request_range": {**PREFIX, "serializable": True}}, {"request_range": ONE_KEY}],
    ),
    etcd("Lease/LeaseTimeToLive", Signs("TTL: -1", "grantedTTL"), ID=NEW_LEASE),
    calling(
        "Lease/LeaseTimeToLive by callers that share a read",
        EtcdCall("Lease/LeaseTimeToLive", {"ID": NEW_LEASE}, callers=3),
        Signs("TTL: -1", "grantedTTL"),
    ),
    etcd("Lease/LeaseTimeToLive with keys", ID=LEASE, keys=True),
    etcd("Lease/LeaseLeases", LEASES),
    etcd("Maintenance/Hash", REVISION),
    etcd("Maintenance/HashKV", REVISION),
    etcd("Election/Leader", name=b"election"),
    etcd("Election/Observe", name=b"election"),
]

OF_THE_SHELL = [
    Row(f"get {KEY}"),
    Row(f"get {KEY} --revision {{revision}}"),
    Row(f"get {KEY} --ttl --details"),
    Row(f"submit read {KEY}"),
    Row("submit list app/"),
    Row("ls"),
    Row("ls app/ --keys"),
    Row("ls app/ --count", COUNT),
    Row("ls app/ --revision {revision}"),
    Row("du app/"),
    Row(f"history {KEY}"),
    Row("watch app/ --count 1"),
    Row("export"),
    Row("export app/ --revision {revision}"),
    Row("locks"),
    Row("lease", LEASES),
    Row("lease list", LEASES),
    Row(f"lease show {LEASE:016x}"),
    Row("queue", Signs("1 +jobs", "2 +jobs")),
    Row("queue jobs/"),
    Row("ask note"),
    Row("ask note --stale", shows=OLD),
    Row("store {name}", shows=OLD),
]

OF_THE_PROGRAM = [
    Row("access list"),
    Row("backup -"),
    Row("backup --keys-only --from {name} -", shows=OLD),
]

TABLE: dict[type[Reader], list[Row]] = {
    BlockingReader: OF_BOTH_CLIENTS + OF_THE_BLOCKING_CLIENT,
    AsyncReader: OF_BOTH_CLIENTS,
    HttpReader: OF_HTTP,
    GrpcReader: OF_ETCD,
    JsonReader: OF_ETCD,
    ShellReader: OF_THE_SHELL,
    CommandReader: OF_THE_PROGRAM,
}


WITHOUT_ROWS = {
    "client": {
        "they write": """
            put delete delete_prefix compare_and_set increment call renew present lock
            run_as_leader lease grant_lease keep_lease_alive renew_lease revoke_lease
            TypedView.put TypedView.delete TypedView.update TypedView.renew JobQueue.put
            JobQueue.retry JobQueue.work
        """,
        "they administer": """
            add_member remove_member stop transfer raise_feature_level advance_revision
        """,
        "they report on each replica": """
            status ask_status ask_diagnosis ask_history compare explain feature_level
        """,
        "they send nothing": """
            begin_anew close cluster cluster_id epoch view queue TypedView.encode TypedView.decode
            JobQueue.stop
        """,
        "the rows of etcd's API use it": "keys",
    },
    "HTTP": {
        "they write": "/v1/call /v1/transaction /v1/codes /v1/locks/{name:rest}",
        "they report on each replica": "/v1/status /v1/why /page/cluster",
        "they have no data of the cluster": "/ /v1/openapi.json",
    },
    "etcd": {
        "they write": """
            KV/Put KV/DeleteRange KV/Compact Lease/LeaseGrant Lease/LeaseRevoke
            Lease/LeaseKeepAlive Lock/Lock Lock/Unlock Election/Campaign Election/Proclaim
            Election/Resign
        """,
        "it has only changes, and may begin a little early": "Watch/Watch",
        "they report on a replica or a gateway": """
            Cluster/MemberList Maintenance/Status Maintenance/Alarm Maintenance/Defragment
            Health/Check Health/List Health/Watch Auth/Authenticate Auth/AuthStatus
        """,
    },
    "shell": {
        "they write": """
            put set del expire increment import revert unlock call submit_write submit_delete
            submit_compare submit_transaction lease_grant lease_run lease_renew lease_keep-alive
            lease_revoke
        """,
        "they administer": """
            start stop kill pause resume cut heal forget recover init member_add member_remove
            leader_transfer level_raise
        """,
        "they report on each replica": "status why log compare servers leader members level",
        "they send nothing": "help exit quit",
    },
    "program": {
        "they write": "access_add access_rotate access_remove access_sign-in lock expect-backups",
        "they administer": "init recover restore skip sync-secrets disruption-budget",
        "they report on each replica": "logs timeline",
        "they need no cluster": """
            access_hash access_check completion inspect keygen rotate-backups setup simulate
        """,
        "they run replicas, or other readers": "serve up http etcd shell benchmark offsite-backup",
    },
}
"""The calls that need no row, by the reason. In a command, `_` stands for a space."""


def name_of(row: Row) -> str:
    return row.name or " ".join(row.request.splitlines())


def data_in(answer: str, signs: Signs) -> str:
    """`OLD` or `NEW`, or else the whole answer. The new data still has some of the old keys."""
    if re.search(signs.new, answer):
        return NEW

    if re.search(signs.old, answer):
        return OLD

    return answer


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Iterator[InMemoryCluster]:
    # The replicas have no ports, and other programs may use their addresses.
    monkeypatch.setattr(explanation, "listening", lambda servers: dict.fromkeys(servers, False))
    cluster = cluster_with_old_data()
    with all_clients_at(cluster):
        yield cluster


@pytest.mark.parametrize(
    ("kind", "row"),
    [
        pytest.param(kind, row, id=f"{kind.__name__}: {name_of(row)}")
        for kind, rows in TABLE.items()
        for row in rows
    ],
)
def test_only_a_stale_read_misses_an_acknowledged_write(
    kind: type[Reader], row: Row, cluster: InMemoryCluster, tmp_path: Path
) -> None:
    with ExitStack() as stack:
        reader = kind(cluster, tmp_path, stack)
        first = reader.read(row.request)
        replace_leader_and_write(cluster)
        second = reader.read(row.request)

    signs = row.signs._replace(new=reader.filled(row.signs.new))
    assert data_in(first, signs) == OLD
    assert data_in(second, signs) == row.shows


def calls_without_rows(kind: str) -> set[str]:
    return {name for names in WITHOUT_ROWS[kind].values() for name in names.split()}


def public_names(class_name: str) -> set[str]:
    return {name for name in dir(getattr(raftudp, class_name)) if not name.startswith("_")}


@pytest.mark.parametrize(("kind", "prefix"), [(BlockingReader, ""), (AsyncReader, "Async")])
def test_each_method_of_a_client_is_listed(kind: type[Reader], prefix: str) -> None:
    methods = public_names(f"{prefix}Client")
    for class_name in ("TypedView", "JobQueue"):
        methods |= {f"{class_name}.{name}" for name in public_names(prefix + class_name)}

    with_rows = {row.name.split()[0] for row in TABLE[kind]}
    assert not methods - with_rows - calls_without_rows("client")


def test_each_route_is_listed(cluster: InMemoryCluster, tmp_path: Path) -> None:
    with ExitStack() as stack:
        routes = [*ROUTES, *HttpReader(cluster, tmp_path, stack).page_routes]

    paths = [re.split(r"[ ?]", name_of(row))[1] for row in OF_HTTP]
    without_rows = [route for route in routes if not any(map(route.path_regex.match, paths))]
    assert {route.path for route in without_rows} == calls_without_rows("HTTP")

    # A path that is listed for its writes may get a read later.
    for route in without_rows:
        if route.path in WITHOUT_ROWS["HTTP"]["they write"].split():
            assert "GET" not in route.methods


def test_each_method_of_etcd_is_listed() -> None:
    methods = {method.name for method in METHODS}
    with_rows = {row.request.method for row in OF_ETCD}
    assert methods - with_rows == calls_without_rows("etcd")


def commands_without_rows(commands: Iterable[Sequence[str]], rows: Iterable[Row]) -> set[str]:
    """The commands with which no row begins. `lease show` does not count for `lease`."""
    names = {"_".join(words) for words in commands}
    with_rows = set()
    for row in rows:
        words = row.request.split()
        long_name = "_".join(words[:2])
        with_rows.add(long_name if long_name in names else words[0])
    return names - with_rows


def test_each_command_of_the_shell_is_listed() -> None:
    commands = [one.words for one in command_tree(with_start=True).commands()]
    assert commands_without_rows(commands, OF_THE_SHELL) == calls_without_rows("shell")


def test_each_subcommand_is_listed() -> None:
    commands = [
        f"{name} {below}".split()
        for name in COMMANDS
        for below in getattr(subcommand(name), "commands", [""])
    ]
    assert commands_without_rows(commands, OF_THE_PROGRAM) == calls_without_rows("program")
