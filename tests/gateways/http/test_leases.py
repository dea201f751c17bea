"""Leases over HTTP, and the rights on them."""

from typing import Any

import pytest

from raftudp.client.client_base import keyspace_of
from raftudp.client.requests import Question
from raftudp.core.store.keys.commands import RevokeLease, Txn
from raftudp.errors import NotDone, OutcomeUnknown
from raftudp.limits import LIST_ITEMS_MAXIMUM
from tests.gateways.http.paging import pages_of
from tests.gateways.http.world import GatewayWorld, Served
from tests.in_memory_async_client import Pause, failing

SECOND_US = 1_000_000
ONCE = {"Idempotency-Key": "one"}


@pytest.fixture
def lease(http: Served) -> str:
    return http("POST /v1/leases?ttl=10")["lease"]


def test_grant_use_show_and_revoke(http: Served, world: GatewayWorld, lease: str) -> None:
    """The keys end with the lease, and the audit log has each change."""
    for key in ("a", "%FF"):
        http(f"PUT /v1/keys/{key}?lease={lease}", b"1")
    assert http("GET /v1/keys/a").headers["raftudp-lease"] == lease
    assert [item["lease"] for item in http("GET /v1/keys")["items"]] == [lease] * 2
    assert world.run(http.client.get("a")).lease == int(lease, 16)
    assert http("GET /v1/leases")["leases"] == [lease]
    shown = http(f"GET /v1/leases/{lease}?keys")
    assert (shown["ttl_s"], shown["keys"]) == (10, ["a", {"base64": "/w=="}])
    revision = http(f"DELETE /v1/leases/{lease}")["revision"]
    listed = http("GET /v1/keys")
    assert (listed["items"], listed["revision"]) == ([], revision)
    assert [line["operation"] for line in world.lines("audit")] == ["grant", "put", "put", "revoke"]
    assert [line["lease"] for line in world.lines("audit")] == [lease] * 4


def test_a_conditional_put_logs_its_lease(http: Served, world: GatewayWorld, lease: str) -> None:
    http(f"PUT /v1/keys/a?lease={lease}", b"1", headers={"If-None-Match": "*"})
    http("PUT /v1/keys/b", b"1")

    assert [line.get("lease") for line in world.lines("audit")] == [lease, lease, None]


def test_a_lease_ends_unless_it_is_renewed(http: Served, world: GatewayWorld, lease: str) -> None:
    """Then each request that names it gets 404."""
    http(f"PUT /v1/keys/a?lease={lease}", b"1")
    world.store.run(8 * SECOND_US)
    assert http(f"GET /v1/leases/{lease}")["left_s"] == pytest.approx(2, abs=0.1)
    assert http(f"PUT /v1/leases/{lease}")["left_s"] == 10
    world.store.run(8 * SECOND_US)
    assert world.store.value(b"a") == b"1"
    world.store.run(3 * SECOND_US)
    requests = [f"{method} /v1/leases/{lease}" for method in ("GET", "PUT", "DELETE")]
    for answer in map(http, (*requests, f"PUT /v1/keys/a?lease={lease}")):
        assert (answer.status, answer["outcome"]) == (404, "not done")
    assert world.store.value(b"a") is None


@pytest.mark.parametrize("condition", [{}, {"If-Match": "*"}])
def test_a_write_can_keep_the_lifetime(
    http: Served, world: GatewayWorld, lease: str, condition: dict[str, str]
) -> None:
    """That is a lease, a time to live, or none. An ordinary write ends it."""
    for key, lifetime in (("a", f"lease={lease}"), ("b", "ttl=5"), ("c", "")):
        http(f"PUT /v1/keys/{key}?{lifetime}", b"old")
        assert http(f"PUT /v1/keys/{key}?keep_lease", b"new", condition).status == 200
    http(f"PUT /v1/keys/d?lease={lease}")
    http("PUT /v1/keys/d", b"new", condition)
    assert list(map(world.store.value, (b"a", b"b", b"c", b"d"))) == [b"new"] * 4
    world.store.run(11 * SECOND_US)
    assert [item["key"] for item in http("GET /v1/keys")["items"]] == ["c", "d"]


def test_an_absent_key_has_no_lifetime_to_keep(http: Served, world: GatewayWorld) -> None:
    answer = http("PUT /v1/keys/expired?keep_lease", b"1")
    assert answer.status == 404 and b"without keep_lease" in answer.body
    assert world.store.value(b"expired") is None


def test_conditions_hold_with_a_lease(http: Served, world: GatewayWorld, lease: str) -> None:
    """The ETag of such a write is that of the key."""
    put = f"PUT /v1/keys/a?lease={lease}"
    etag = http(put, b"1", {"If-None-Match": "*"}).headers["etag"]
    assert http("GET /v1/keys/a").headers["etag"] == etag
    assert http(put, b"2", {"If-None-Match": "*"}).status == 412
    assert [http(put, value, {"If-Match": etag}).status for value in (b"3", b"4")] == [200, 412]
    assert http("PUT /v1/keys/a?keep_lease", b"5", {"If-Match": etag}).status == 412
    assert world.store.value(b"a") == b"3"


@pytest.mark.parametrize(
    ("request_line", "body", "text"),
    [
        ("POST /v1/leases", b"", "whole seconds"),
        ("POST /v1/leases?ttl=1.5", b"", "whole seconds"),
        ("POST /v1/leases?ttl=0", b"", "ttl is 1 to"),
        ("POST /v1/leases?ttl=5", {"ttl": 9}, "has no body"),
        ("PUT /v1/leases/1?ttl=5", b"", "unknown here"),
        ("GET /v1/leases/xyz", b"", "not the ID of a lease"),
        ("GET /v1/leases/1?after=a", b"", "add &keys"),
        ("PUT /v1/keys/a?lease=0", b"", "not the ID of a lease"),
        ("PUT /v1/keys/a?lease=", b"", "not the ID of a lease"),
        ("PUT /v1/keys/a?lease=1&ttl=5", b"", "only one of"),
        ("PUT /v1/keys/a?keep_lease&ttl=5", b"", "only one of"),
        ("PUT /v1/keys/raftudp/a?keep_lease", b"", "belong to raftudp"),
    ],
)
def test_a_wrong_request(http: Served, request_line: str, body: Any, text: str) -> None:
    """The error says what to write."""
    answer = http(request_line, body)
    assert answer.status == 400 and text in answer["error"]


def test_long_lists_come_in_pages(http: Served, world: GatewayWorld, lease: str) -> None:
    """`next` leads through all leases, and through all keys of one, until the data is replaced."""
    keys = [f"k &{number:04}" for number in range(LIST_ITEMS_MAXIMUM + 1)]
    leases = {lease}
    for key in keys:
        world.run(http.client.put(key, "", lease=int(lease, 16)))
        leases.add(f"{world.run(http.client.grant_lease(10)).id:016x}")
    pages = pages_of(http, f"/v1/leases/{lease}", "?keys")
    assert len(pages) > 1 and [key for page in pages for key in page["keys"]] == keys
    pages = pages_of(http, "/v1/leases", "")
    assert len(pages) > 1 and [one for page in pages for one in page["leases"]] == sorted(leases)
    paths = {"/v1/leases": "", f"/v1/leases/{lease}": "?keys"}
    links = [path + http(f"GET {path}{query}")["next"] for path, query in paths.items()]
    world.store.recover()
    assert [http(f"GET {link}").status for link in links] == [410, 410]


def test_a_token_needs_the_rights_for_all_keys_of_a_lease(
    http: Served, world: GatewayWorld, lease: str
) -> None:
    """The refusal does not name the other key, and no page shows where it is."""
    token = world.add_token("app", read=["z/"], write=["z/"])
    requests = [
        *(f"PUT /v1/keys/z/1?lease={lease}", f"PUT /v1/leases/{lease}"),
        *(f"GET /v1/leases/{lease}?keys", f"GET /v1/leases/{lease}?keys&after=y"),
    ]
    assert {http(each, token=token).status for each in requests} == {200}
    http(f"PUT /v1/keys/secret?lease={lease}", b"1")
    for request in (*requests, f"DELETE /v1/leases/{lease}"):
        answer = http(request, token=token)
        assert (answer.status, answer["key"]) == (403, None) and b"secret" not in answer.body
    assert http("PUT /v1/keys/z/1?keep_lease", token=token).status == 200
    assert http(f"GET /v1/leases/{lease}", token=token).status == 200
    assert world.store.value(b"secret") == b"1"


def test_a_foreign_key_that_leaves_the_lease_is_not_listed(
    http: Served, world: GatewayWorld, lease: str
) -> None:
    """The key leaves after the gateway has read the page, and before it checks the rights."""
    http(f"PUT /v1/keys/secret?lease={lease}", b"1")
    token = world.add_token("app", read=["app/"])
    paused = world.gateway()
    pause = paused.client.after = Pause(lambda each: isinstance(each, Question))
    late = paused.begin(f"GET /v1/leases/{lease}?keys", token=token)
    world.until(lambda: pause.is_reached)

    http("PUT /v1/keys/secret", b"2")
    pause.resume()

    answer = late.answer()
    assert answer.status == 403
    assert b"secret" not in answer.body


def test_a_token_that_only_reads_changes_no_lease(
    http: Served, world: GatewayWorld, lease: str
) -> None:
    """Not even one without keys."""
    token = world.add_token("reader", read=[""])
    requests = ("POST /v1/leases?ttl=5", f"PUT /v1/leases/{lease}", f"DELETE /v1/leases/{lease}")
    assert {http(each, token=token).status for each in requests} == {403}


@pytest.mark.parametrize("request_line", ["DELETE /v1/leases/{}", "PUT /v1/keys/app/1?lease={}"])
def test_the_rights_are_checked_inside_the_command(
    http: Served, world: GatewayWorld, lease: str, request_line: str
) -> None:
    """Another caller adds its key just before the command arrives."""
    paused = world.gateway()
    token = world.add_token("app", write=["app/"])
    pause = paused.client.before = Pause(lambda each: isinstance(each, RevokeLease | Txn))
    late = paused.begin(request_line.format(lease), token=token)
    world.until(lambda: pause.is_reached)
    http(f"PUT /v1/keys/secret?lease={lease}", b"1")
    pause.resume()
    assert late.answer().status == 403
    assert (world.store.value(b"secret"), world.store.value(b"app/1")) == (b"1", None)


def test_a_repeated_grant_gets_the_same_lease(http: Served, world: GatewayWorld) -> None:
    """It is renewed, so the time in the answer is true. A lease that has ended is not repeated."""
    lease = http("POST /v1/leases?ttl=10", headers=ONCE)["lease"]
    world.store.run(8 * SECOND_US)
    again = http("POST /v1/leases?ttl=10", headers=ONCE)
    assert (again["lease"], again.headers["idempotent-replayed"]) == (lease, "true")
    assert http(f"GET /v1/leases/{lease}")["left_s"] > 9
    world.store.run(11 * SECOND_US)
    assert http("POST /v1/leases?ttl=10", headers=ONCE).status == 404


def test_a_repeated_revocation_gets_the_first_answer(http: Served, lease: str) -> None:
    """Without the header it would be 404."""
    first, second = (http(f"DELETE /v1/leases/{lease}", headers=ONCE) for _ in range(2))
    assert (second.status, second.body) == (200, first.body)


def test_a_write_that_found_no_lease_does_not_succeed_later(
    http: Served, world: GatewayWorld
) -> None:
    """Clients of etcd can choose the ID of a new lease."""
    assert http("PUT /v1/keys/a?lease=7", headers=ONCE).status == 404
    world.run(keyspace_of(http.client).grant(10, 7))
    assert http("PUT /v1/keys/a?lease=7", headers=ONCE).status == 404


def test_a_lost_answer_is_unknown(http: Served, lease: str) -> None:
    """The lease may have been revoked."""
    lost = OutcomeUnknown("no answer", "request")
    http.client.after = failing(lost, lambda each: isinstance(each, RevokeLease))
    assert http(f"DELETE /v1/leases/{lease}").status == 504


def test_a_read_tells_the_time_of_a_counter(http: Served, world: GatewayWorld) -> None:
    world.run(http.client.increment("n"))
    assert "raftudp-lifetime" not in http("GET /v1/keys/n?lifetime").headers
    world.run(http.client.increment("n", ttl=60))
    assert 59 < float(http("GET /v1/keys/n?lifetime").headers["raftudp-lifetime"]) < 61
    assert "leave out" in http("GET /v1/keys/n?lifetime&stale")["error"]


def test_the_time_of_a_permanent_key_needs_no_second_request(http: Served) -> None:
    http("PUT /v1/keys/a", b"1")
    http.client.before = failing(NotDone("asked"), lambda each: isinstance(each, Question))

    assert http("GET /v1/keys/a?lifetime").status == 200
