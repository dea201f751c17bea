"""Server-sent events: no gap, no repetition, and one watch at the replicas for many callers."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from itertools import islice

import pytest

from raftudp import Client
from raftudp.client.client_base import keyspace_of
from raftudp.client.coroutines import blocking
from raftudp.core.store.keys.commands import DeleteRange, PutKey, Txn
from raftudp.gateways.http import watches
from tests.suites.integration.http_gateway.callers import Http, until

pytestmark = pytest.mark.local_cluster(replicas=1)


def test_contents_and_then_changes(http: Http, client: Client) -> None:
    """Only the end of the contents and the end of a transaction have a position."""
    client.put("w/a", "1\n\nevent: lost\r")
    with http.watch("prefix=w/") as events:
        item, ready = islice(events, 2)
        assert (item.name, item.id) == (None, "incomplete")
        assert item.data["value"] == "1\n\nevent: lost\r"
        assert ready.name == "ready"
        client.transact(put={"w/b": b"\xff", "x": ""}, delete=["w/a"])
        first, second = islice(events, 2)
    assert (first.id, first.data["more"], second.data["more"]) == (None, True, False)
    values = {event.data["key"]: event.data["value"] for event in (first, second)}
    assert values == {"w/a": None, "w/b": {"base64": "/w=="}}
    client.put("w/c", "")
    with http.watch(f"prefix=w/&after={ready.id}", second.id) as events:
        assert next(events).data["key"] == "w/c"
    with http.watch("prefix=w/&after=now") as events:
        assert next(events).name == "ready"


@pytest.mark.parametrize("last_id", [f"{'0' * 32}-1-{'0' * 32}-5", "incomplete"])
def test_lost_changes(http: Http, client: Client, last_id: str) -> None:
    """After another cluster or half of the contents, a watch gets `lost` and no error status."""
    client.put("lost/a", "1")
    with http.watch("prefix=lost/&after=now", last_id) as events:
        lost, item, ready = islice(events, 3)
    assert (lost.name, lost.id, item.data["key"], ready.name) == (
        "lost",
        "incomplete",
        "lost/a",
        "ready",
    )


@pytest.mark.parametrize("batches", [1, watches.UNSENT_BATCHES_MAXIMUM])
def test_watchers_that_come_and_go_get_each_change_once(
    http: Http, client: Client, monkeypatch: pytest.MonkeyPatch, batches: int
) -> None:
    """They start behind the feed, join it, and leave it when too many batches wait for them."""
    monkeypatch.setattr(watches, "UNSENT_BATCHES_MAXIMUM", batches)
    with http.watch("prefix=count&after=now") as events:
        start = next(events).id

    def read(per_connection: int) -> list[int]:
        values = []
        position = start
        for _ in range(600 // per_connection):
            with http.watch("prefix=count", position) as events:
                for event in islice(events, per_connection):
                    values.append(int(event.data["value"]))
                    position = event.id
        return values

    with ThreadPoolExecutor(4) as threads:
        results = threads.map(read, (600, 150, 40, 15))
        for number in range(600):
            client.put("count", str(number))
        assert list(results) == [list(range(600))] * 4


def test_watchers_share_one_watch(http: Http, client: Client) -> None:
    """It ends with the last of them."""
    with ExitStack() as stack:
        streams = [stack.enter_context(http.watch("prefix=shared/")) for _ in range(20)]
        assert {next(events).name for events in streams} == {"ready"}
        client.put("shared/a", "1")
        for events in streams:
            assert next(events).data["key"] == "shared/a"
        until(lambda: (http.gauge("watches"), http.gauge("shared_watches")) == (20, 1))
    until(lambda: http.gauge("watches") == http.gauge("shared_watches") == 0)


def test_a_slow_watcher_holds_nobody_up(http: Http, client: Client) -> None:
    """It gets all changes later, although they are more than all buffers hold."""
    with http.watch("prefix=slow") as slow, http.watch("prefix=slow") as fast:
        assert next(slow).name == next(fast).name == "ready"
        revisions = []
        for _ in range(30):
            revisions.append(client.put("slow", bytes(100_000)).revision)  # 600 kB in JSON
            assert next(fast).data["revision"] == revisions[-1]
        assert [event.data["revision"] for event in islice(slow, 30)] == revisions


def test_an_event_has_the_numbers_of_its_key(http: Http, client: Client) -> None:
    """In the contents and in changes. A deletion has none."""
    lease = client.grant_lease(600).id
    created = client.put("numbers", "1").revision
    client.put("numbers", "2", lease=lease)
    with http.watch("prefix=numbers") as events:
        item, _ = islice(events, 2)
        client.put("numbers", "3")
        client.delete("numbers")
        told = [event.data for event in (item, *islice(events, 2))]
    numbers = [(each["create_revision"], each["version"], each["lease"]) for each in told]
    assert numbers == [(created, 2, f"{lease:016x}"), (created, 3, None), (None, None, None)]


@pytest.mark.parametrize("way", ["prefix", "range", "lease"])
def test_a_deletion_of_many_keys_reaches_every_kind_of_watch(
    http: Http, client: Client, way: str
) -> None:
    """Python's, a mirror and HTTP's. Only its last change has a position, and no `more`."""
    keys = [b"many/%060d" % number for number in range(10_000)]
    lease = client.grant_lease(600).id
    for first in range(0, len(keys), 2_000):
        puts = tuple(PutKey(key, b"", lease) for key in keys[first : first + 2_000])
        before = blocking(keyspace_of(client).txn(Txn((), puts, ()))).revision
    with (
        client.watch("many/", after=before) as watch,
        client.mirror("many/") as mirror,
        http.watch("prefix=many/&after=now") as events,
    ):
        assert (next(events).name, len(mirror)) == ("ready", len(keys))
        if way == "prefix":
            revision = client.delete_prefix("many/").revision
        elif way == "range":
            revision = blocking(
                keyspace_of(client).delete(DeleteRange(b"many/", b"many0"))
            ).revision
        else:
            revision = client.revoke_lease(lease)
        expected = [((key, None, revision, True), before) for key in keys[:-1]]
        expected.append(((keys[-1], None, revision, False), revision))
        assert [(change, watch.revision) for change in islice(watch, len(keys))] == expected
        told = [
            (one.data["key"], one.data["more"], not one.id) for one in islice(events, len(keys))
        ]
        assert told == [(key.decode(), more, more) for (key, _, _, more), _ in expected]
        until(lambda: not mirror)
