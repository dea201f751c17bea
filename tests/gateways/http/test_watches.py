"""The contents of a watch, and the form of its stream."""

import asyncio
import json
import re
from typing import Any

import pytest

from raftudp.client.keys.watches import position_from
from raftudp.client.requests import ListKeys
from raftudp.core.store.commands import Put
from raftudp.errors import NoAnswer
from raftudp.gateways.shared.access.rights import KeySet
from tests.gateways.http.world import ADMINISTRATOR_TOKEN, GatewayWorld, Served
from tests.in_memory_async_client import Pause, failing, no_fault


def contents_of(events: list[dict[str, str]]) -> dict[str, str]:
    changes = [json.loads(event["data"]) for event in events if "event" not in event]
    return {change["key"]: change["value"] for change in changes}


def test_only_permitted_prefixes_are_read(http: Served, world: GatewayWorld) -> None:
    """The keys between them never reach the gateway."""
    http("POST /v1/transaction", {"put": dict.fromkeys(["app/1", "other/1", "settings/1"], "")})
    token = world.add_token("app", read=["app/", "settings/"])
    events = http.begin("GET /v1/watch", token=token).events(b"ready")
    assert list(contents_of(events)) == ["app/1", "settings/1"]
    assert http.client.listed == [b"app/1", b"settings/1"]


def test_the_contents_are_those_of_one_moment(http: Served, world: GatewayWorld) -> None:
    """A transaction between the reads of two prefixes follows them as a whole."""
    http("POST /v1/transaction", {"put": {"a/1": "old", "a/2": "old", "c/1": "old"}})
    pause = http.client.before = Pause(
        lambda each: isinstance(each, ListKeys) and each.prefix == b"c/"
    )
    watch = http.begin("GET /v1/watch", token=world.add_token("app", read=["a/", "c/"]))
    world.until(lambda: pause.is_reached)
    changes = {"put": {"a/1": "new", "b": "new", "c/1": "new"}, "delete": ["a/2"]}
    revision = http("GET /v1/keys")["revision"]
    http("POST /v1/transaction", changes)
    pause.resume()
    events = watch.events(b'"c/1", "value": "new"')
    assert contents_of(events[:3]) == {"a/1": "old", "a/2": "old", "c/1": "old"}
    assert json.loads(events[3]["data"]) == {"revision": revision}
    assert contents_of(events[4:]) == {"a/1": "new", "a/2": None, "c/1": "new"}
    mores = [json.loads(event["data"]).get("more") for event in events]
    assert mores == [True, True, False, None, True, True, False]


@pytest.mark.parametrize("after", ["", "now", "incomplete", "position"])
def test_each_block_has_data(http: Served, after: str) -> None:
    """Libraries ignore the `id` of a block without data, or return it as an empty event."""
    position = http("PUT /v1/keys/a", b"1").headers["etag"].strip('"')
    watch = http.begin(f"GET /v1/watch?after={after.replace('position', position)}")
    watch.events(b"retry" if after == "position" else b"ready")
    http("PUT /v1/keys/a", b"last")
    events = watch.events(b"last")
    assert all("data" in event for event in events) and events[0]["retry"] == "1000"
    assert (events[0]["id"] == "incomplete") == (after in ("", "incomplete"))


def test_a_browser_gets_an_event_instead_of_503(http: Served) -> None:
    """It would never connect again after an error status."""
    http.client.before = failing(NoAnswer("no answer", "silent"), lambda _: True)
    assert http("GET /v1/watch").status == 503
    watch = http.begin("GET /v1/watch", headers={"Accept": "text/event-stream"})
    assert [event["event"] for event in watch.events(b"data")] == ["unavailable"]


def test_a_slow_reader_gets_every_change(http: Served, world: GatewayWorld) -> None:
    """Its socket is full meanwhile. That does not hold up another watch."""
    head = f"Host: localhost\r\nAuthorization: Bearer {ADMINISTRATOR_TOKEN}\r\n\r\n"
    slow = http.connect(f"GET /v1/watch HTTP/1.1\r\n{head}".encode(), is_narrow=True)
    fast = http.begin("GET /v1/watch")
    for watch in (slow, fast):
        watch.events(b"ready")
    values = {f"key-{number}": str(number) * 200_000 for number in range(5)} | {"last": ""}
    for key, value in values.items():
        world.store.write(Put(key.encode(), value.encode()))
    assert contents_of(fast.events(b"last")) == values
    world.until(http.has_full_socket)
    assert list(contents_of(slow.events(b"last")).items()) == list(values.items())


def test_changes_that_wait_for_a_watcher_share_one_write(http: Served, world: GatewayWorld) -> None:
    """Another watcher of the feed gets each of them at once."""
    writes: list[list[bytes]] = []
    is_writable = asyncio.Event()

    async def send(events: bytes) -> None:
        writes.append(re.findall(rb"value-(\d)", events))
        await is_writable.wait()

    start = position_from(http("PUT /v1/keys/a", b"").headers["etag"].strip('"'))
    stream = http.shared.watches.stream(KeySet((b"",)), start, send, "slow")
    slow = world.loop.create_task(stream)
    fast = http.begin("GET /v1/watch")
    fast.events(b"ready")

    began_s = world.loop.time()
    for number in range(4):
        value = b"value-%d" % number
        world.store.write(Put(b"a", value))
        fast.events(value)
    assert world.loop.time() - began_s < 0.1  # simulated time

    is_writable.set()
    world.until(lambda: len(writes) > 1)
    slow.cancel()
    assert writes == [[b"0"], [b"1", b"2", b"3"]]


def test_other_keys_hardly_delay_a_lone_watcher(http: Served, world: GatewayWorld) -> None:
    """Its feed reads the keys between its prefixes too, and pauses after them."""
    watch = http.begin("GET /v1/watch", token=world.add_token("app", read=["a/", "c/"]))
    watch.events(b"ready")
    world.store.write(Put(b"a/1", b"first"))
    watch.events(b"first")

    world.store.write(Put(b"b", b""))
    for _ in range(50):
        world.pause(0)

    began_s = world.loop.time()
    world.store.write(Put(b"a/1", b"second"))
    watch.events(b"second")
    assert world.loop.time() - began_s < 0.008  # simulated time


def test_the_contents_are_those_of_one_epoch(http: Served, world: GatewayWorld) -> None:
    """After a recovery between the reads of two prefixes, both are read again."""

    async def recover(operation: Any) -> None:
        if isinstance(operation, ListKeys) and operation.prefix == b"c/":
            http.client.before = no_fault
            world.store.recover()

    http("POST /v1/transaction", {"put": {"a/1": "", "c/1": ""}})
    http.client.before = recover
    watch = http.begin("GET /v1/watch", token=world.add_token("app", read=["a/", "c/"]))
    assert list(contents_of(watch.events(b"ready"))) == ["a/1", "c/1"]
    assert http.client.listed == [b"a/1", b"a/1", b"c/1"]
