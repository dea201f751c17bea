"""Reads at a revision, and lists of one moment."""

from typing import Any

import pytest

from raftudp.client.client_base import keyspace_of
from raftudp.client.requests import ListKeys
from raftudp.client.session.range_reads import STARTS_MAXIMUM
from raftudp.core.store.commands import Put
from raftudp.errors import Compacted
from raftudp.feature_level import FLOOR
from raftudp.limits import KEY_BYTES_MAXIMUM
from tests.gateways.http.paging import pages_of
from tests.gateways.http.world import Answer, GatewayWorld, Served
from tests.in_memory_async_client import no_fault
from tests.in_memory_cluster import InMemoryCluster


def contents_of(*pages: Answer) -> dict[str, str]:
    return {item["key"]: item["value"] for page in pages for item in page["items"]}


def test_the_numbers_of_a_key(http: Served) -> None:
    """They are headers of its value, and fields of a list."""
    first, second = (http("PUT /v1/keys/a", value)["revision"] for value in (b"1", b"2"))
    headers = http("GET /v1/keys/a").headers
    assert {name: value for name, value in headers.items() if name.startswith("raftudp")} == {
        "raftudp-revision": str(second),
        "raftudp-create-revision": str(first),
        "raftudp-version": "2",
    }
    (item,) = http("GET /v1/keys")["items"]
    assert (item["create_revision"], item["version"], item["lease"]) == (first, 2, None)
    assert item["etag"] == headers["etag"]


def test_a_read_at_an_earlier_revision(http: Served) -> None:
    """It has the value and the ETag of that time. A longer key is another key."""
    before = http("PUT /v1/keys/ab", b"other")["revision"]
    written = http("PUT /v1/keys/a", b"old")
    http("DELETE /v1/keys/a")
    at = f"revision={written['revision']}"
    for read in (http(f"GET /v1/keys/a?{at}"), http(f"GET /v1/key?key=a&stale&{at}")):
        assert (read.body, read.headers["etag"]) == (b"old", written.headers["etag"])
    listed = http(f"GET /v1/keys?{at}")
    assert contents_of(listed) == {"a": "old", "ab": "other"}
    assert listed["revision"] == written["revision"]
    absent = http(f"GET /v1/keys/a?revision={before}")
    assert absent.status == 404 and f"was no key 'a' at revision {before}" in absent["error"]


@pytest.mark.parametrize(
    "path", ["/v1/keys/a?", "/v1/keys?", "/v1/keys?after=a&", "/v1/locks?", "/v1/locks?after=a&"]
)
def test_a_revision_that_can_not_be_read(http: Served, world: GatewayWorld, path: str) -> None:
    """Each reason has its own status."""
    revision = http("PUT /v1/keys/a", b"1")["revision"]
    assert http(f"GET {path}revision={revision + 1}").status == 409
    assert http(f"GET {path}revision=0").status == 400
    world.store.recover()
    http("GET /v1/keys")
    answer = http(f"GET {path}revision={revision}")
    assert answer.status == 410 and "begin again" in answer["error"]


def test_the_pages_of_a_list_show_one_moment(http: Served, world: GatewayWorld) -> None:
    """Also for a token with several prefixes, and after a compaction through etcd's API."""
    keys = ["a/1 &+%", "a/2", "a/3", "c/1", "c/2"]
    token = world.add_token("app", read=["a/", "c/"])
    revision = http("POST /v1/transaction", {"put": dict.fromkeys([*keys, "b"], "old")})["revision"]
    first = http("GET /v1/keys?limit=1", token=token)
    changes = {"put": dict.fromkeys(["a/2", "a/4", "c/1"], "new"), "delete": ["c/2"]}
    world.run(keyspace_of(http.client).compact(http("POST /v1/transaction", changes)["revision"]))
    pages = [first, *pages_of(http, "/v1/keys", first["next"], token)]
    assert contents_of(*pages) == dict.fromkeys(keys, "old")
    assert [page["revision"] for page in pages] == [revision] * len(keys)
    assert http(f"GET /v1/keys?revision={revision}").status == 410


@pytest.mark.parametrize("is_upgraded", [False, True])
@pytest.mark.parametrize("is_recovered", [False, True])
def test_the_prefixes_of_a_page_show_one_moment(
    world: GatewayWorld, is_recovered: bool, is_upgraded: bool
) -> None:
    """Keys change between the reads of two prefixes. If that moment is lost, the page begins
    again.
    """
    if is_upgraded:
        world.store = InMemoryCluster(1).create_upgraded_cluster()
        world.store.raise_level(FLOOR)  # as the first leader of this version does
    http = world.gateway()

    async def change(operation: Any) -> None:
        if isinstance(operation, ListKeys) and operation.prefix == b"c/":
            http.client.before = no_fault
            if is_recovered:
                world.store.recover()
            for key in (b"a/1", b"c/1"):
                world.store.write(Put(key, b"new"))

    http("POST /v1/transaction", {"put": {"a/1": "old", "c/1": "old"}})
    http.client.before = change
    page = http("GET /v1/keys", token=world.add_token("app", read=["a/", "c/"]))
    assert contents_of(page) == dict.fromkeys(["a/1", "c/1"], "new" if is_recovered else "old")


@pytest.mark.parametrize(("losses", "status"), [(STARTS_MAXIMUM - 1, 200), (STARTS_MAXIMUM, 503)])
def test_a_page_begins_as_often_as_a_list_of_the_client(
    http: Served, world: GatewayWorld, losses: int, status: int
) -> None:
    """After that, the caller gets an error that it may retry."""
    left = [Compacted("not done")] * losses

    async def lose(operation: Any) -> None:
        if isinstance(operation, ListKeys) and operation.prefix == b"c/" and left:
            raise left.pop()

    http.client.before = lose
    answer = http("GET /v1/keys", token=world.add_token("app", read=["a/", "c/"]))
    assert (answer.status, left) == (status, [])


def test_the_page_after_the_longest_key(http: Served) -> None:
    """Its link has the prefix and the key, with three characters for each byte."""
    prefix = "%FF" * (KEY_BYTES_MAXIMUM - 1)
    for last in "ab":
        http(f"PUT /v1/keys/{prefix}{last}", last.encode())
    pages = pages_of(http, "/v1/keys", f"?prefix={prefix}&limit=1")
    assert [item["value"] for page in pages for item in page["items"]] == ["a", "b"]


def test_the_pages_of_locks_show_one_moment(http: Served) -> None:
    """A lock that was released meanwhile is still listed."""
    tokens = {name: http(f"POST /v1/locks/{name}")["token"] for name in "abc"}
    first = http("GET /v1/locks?limit=1")
    http(f"DELETE /v1/locks/b?token={tokens['b']}")
    pages = [first, *pages_of(http, "/v1/locks", first["next"])]
    assert {lock["name"]: lock["token"] for page in pages for lock in page["locks"]} == tokens
