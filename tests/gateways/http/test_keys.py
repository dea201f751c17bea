"""Keys, conditions and transactions."""

from itertools import batched
from typing import Any
from unittest import mock

import pytest

from raftudp.client.requests import Get
from raftudp.client.results import Listing
from raftudp.core.store.commands import Put
from raftudp.core.store.keys.commands import PutKey, Txn
from raftudp.core.store.keys.items import Item
from raftudp.errors import NoAnswer, StoreFull
from raftudp.limits import LIST_BYTES_MAXIMUM, TRANSACTION_KEYS_MAXIMUM
from tests.gateways.http.paging import pages_of
from tests.gateways.http.world import GatewayWorld, Served
from tests.in_memory_async_client import Pause, failing, no_fault


@pytest.mark.parametrize("path", ["/v1/keys/a%2F..%FF", "/v1/keys?key=a/..%FF"])
def test_write_read_and_delete(http: Served, world: GatewayWorld, path: str) -> None:
    """Keys and values are exact bytes."""
    etag = http(f"PUT {path}", b"\xff\r\n").headers["etag"]
    assert world.store.value(b"a/..\xff") == b"\xff\r\n"
    for read in (http(f"GET {path}"), http("GET /v1/key?key=a/..%FF")):
        assert (read.body, read.headers["etag"]) == (b"\xff\r\n", etag)
    assert http(f"DELETE {path}")["found"] is True
    assert http(f"GET {path}").status == 404


FORM = b'--x\r\nContent-Disposition: form-data; name="file"\r\n\r\nnew\r\n--x--\r\n'


@pytest.mark.parametrize("path", ["/v1/keys/a", "/v1/keys?key=a"])
@pytest.mark.parametrize("kind", ["multipart/form-data; boundary=x", "Multipart/Form-Data ;a=b"])
@pytest.mark.parametrize("once", [None, "a-request-of-its-own"])
def test_a_form_is_no_value(
    http: Served, world: GatewayWorld, path: str, kind: str, once: str | None
) -> None:
    """The corrected request may have the same `Idempotency-Key`."""
    http(f"PUT {path}", b"old")

    answer = http(f"PUT {path}", FORM, {"Content-Type": kind, "Idempotency-Key": once})
    assert answer.status == 415 and answer["outcome"] == "not done"
    assert "--data-binary" in answer["error"]
    assert world.store.value(b"a") == b"old"

    assert http(f"PUT {path}", b"new", {"Idempotency-Key": once}).status == 200
    assert world.store.value(b"a") == b"new"


@pytest.mark.parametrize("kind", [None, "application/x-www-form-urlencoded", "multipart/mixed"])
def test_a_body_of_another_type_is_stored(
    http: Served, world: GatewayWorld, kind: str | None
) -> None:
    """`curl --data-binary` calls each body a URL-encoded form."""
    assert http("PUT /v1/keys/a", FORM, {"Content-Type": kind}).status == 200
    assert world.store.value(b"a") == FORM


def test_lists_come_in_pages(http: Served) -> None:
    """`more` is exact."""
    http("POST /v1/transaction", {"put": dict.fromkeys("abcd", "")})
    pages = [http(f"GET /v1/keys?limit=2&after={after}") for after in ("", "b")]
    found = [([item["key"] for item in page["items"]], page["more"]) for page in pages]
    assert found == [(["a", "b"], True), (["c", "d"], False)]


def test_a_page_ends_with_the_key_that_reaches_its_size(http: Served, world: GatewayWorld) -> None:
    """The gateway needs several reads for each page."""
    for key in "abcde":
        world.store.write(Put(key.encode(), b"v" * (LIST_BYTES_MAXIMUM * 2 // 3)))

    pages = pages_of(http, "/v1/keys", "")
    found = [[item["key"] for item in page["items"]] for page in pages]
    assert found == [["a", "b"], ["c", "d"], ["e"]]


@pytest.mark.parametrize(
    ("count", "value_bytes", "shown"), [(2_100, 1, 1_000), (120, 20_000, 53), (5, 400_000, 3)]
)
def test_a_full_page_reads_one_further_key(
    http: Served, world: GatewayWorld, count: int, value_bytes: int, shown: int
) -> None:
    """A replica's page ends a little earlier than the gateway's, by its keys or by its size."""
    puts = [PutKey(b"a/%04d" % number, bytes(value_bytes)) for number in range(count)]
    for some in batched(puts, 100 if value_bytes == 1 else 1, strict=False):
        world.store.write(Txn(success=some))

    read: list[Item] = []
    read_page = http.client.read_page

    async def note(*arguments: Any, **options: Any) -> Listing:
        listing = await read_page(*arguments, **options)
        read.extend(listing.items)
        return listing

    with mock.patch.object(http.client, "read_page", note):
        answer = http("GET /v1/keys?prefix=a/&limit=1000")

    assert (len(answer["items"]), answer["more"]) == (shown, True)
    assert len(read) == shown + 1


def test_small_keys_fill_a_page_that_began_with_large_ones(
    http: Served, world: GatewayWorld
) -> None:
    for number in range(3):
        world.store.write(Put(b"a/%d" % number, bytes(300_000)))
    for number in range(50):
        world.store.write(Put(b"a/small-%02d" % number, bytes(5_000)))

    pages = pages_of(http, "/v1/keys", "?prefix=a/&limit=1000")
    assert [len(page["items"]) for page in pages] == [33, 20]


@pytest.mark.parametrize("form", ['"{}"', 'W/"{}"', '"{}-gzip"', '"{}-br"', '"{}--gzip"', "{}"])
def test_an_etag_that_a_proxy_has_changed(http: Served, form: str) -> None:
    """It matches its version, and no later one."""
    etag = form.format(http("PUT /v1/keys/a", b"1").headers["etag"].strip('"'))
    assert http("GET /v1/keys/a", headers={"If-None-Match": etag}).status == 304
    assert http("POST /v1/transaction", {"expect": {"a": {"etag": etag}}}).status == 200
    assert http("PUT /v1/keys/a", b"2", {"If-Match": etag}).status == 200
    assert http("PUT /v1/keys/a", b"3", {"If-Match": etag}).status == 412


@pytest.mark.parametrize(
    ("request_line", "name", "value"),
    [
        ("POST /v1/transaction", "If-Match", '"old"'),
        ("POST /v1/transaction", "If-None-Match", "*"),
        ("POST /v1/locks/a", "If-Match", '"old"'),
        ("POST /v1/call", "If-Match", '"old"'),
        ("GET /v1/keys", "If-Match", '"old"'),
        ("PUT /v1/keys/a", "Content-Range", "bytes 5-9/10"),
        ("PUT /v1/keys/a", "Range", "bytes=5-"),
        ("PUT /v1/keys/a", "Content-Encoding", "gzip"),
        ("PUT /v1/keys/a", "If-Unmodified-Since", "Sat, 01 Jan 2000 00:00:00 GMT"),
        ("DELETE /v1/keys/a", "If-Unmodified-Since", "Sat, 01 Jan 2000 00:00:00 GMT"),
        ("POST /v1/locks/a", "X-Http-Method-Override", "DELETE"),
    ],
)
def test_a_header_is_refused_if_it_is_not_honoured(
    http: Served, world: GatewayWorld, request_line: str, name: str, value: str
) -> None:
    """Nothing is changed."""
    revision = world.store.leader().state.last_applied
    answer = http(request_line, {"put": {"a": "1"}}, {name: value})
    assert (answer.status, world.store.leader().state.last_applied) == (400, revision)
    assert name in answer["error"]


def test_a_read_of_a_part_gets_the_whole(http: Served) -> None:
    """The status 200 says so."""
    http("PUT /v1/keys/a", b"0123456789", {"Content-Encoding": "identity"})
    answer = http("GET /v1/keys/a", headers={"Range": "bytes=5-", "If-Modified-Since": "x"})
    assert (answer.status, answer.body) == (200, b"0123456789")


def test_each_described_answer_has_one_meaning(http: Served) -> None:
    """Generated clients read a value as JSON if the same status may also have JSON."""
    for operations in http("GET /v1/openapi.json")["paths"].values():
        for operation in operations.values():
            kinds = operation["responses"]["200"]["content"]
            assert "application/json" not in kinds or len(kinds) == 1


def test_the_log_names_who_has_filled_the_store(http: Served, world: GatewayWorld) -> None:
    """The caller that is refused does not learn it."""
    small, large = (world.add_token(name, write=[""]) for name in ("small", "large"))
    http("PUT /v1/keys/a", bytes(999), token=large)
    http("PUT /v1/keys/b", token=small)
    http.client.before = failing(StoreFull("full"), lambda each: isinstance(each, Put))
    answer = http("PUT /v1/keys/c", token=small)
    assert answer.status == 507 and b"large" not in answer.body
    (line,) = world.lines("http_refused")
    assert (line["top_token_name"], line["top_token_use"]) == ("large", 1_000)


@pytest.mark.parametrize(
    ("body", "text"),
    [
        ({"put": "a"}, "write put as {KEY: VALUE}"),
        ({"expect": [{"key": "a"}]}, "write expect as {KEY: VALUE}"),
        ({"delete": "b"}, "delete is a list"),
        ({"delete": list(map(str, range(TRANSACTION_KEYS_MAXIMUM + 1)))}, "send fewer"),
        ({"expect": {"a": {"etag": "new"}}}, "the etag for 'a' is not valid"),
        ({"expect": [{"key": "b", "value": "1"}, {"key": "b", "value": None}]}, "'b'"),
    ],
)
def test_a_transaction_of_the_wrong_form(
    http: Served, world: GatewayWorld, body: Any, text: str
) -> None:
    """The error says what to write, and the valid part is not executed."""
    answer = http("POST /v1/transaction", {"put": {"a": "1"}, **body})
    assert (answer.status, world.store.value(b"a")) == (400, None)
    assert text in answer["error"]


@pytest.mark.parametrize("query", ["keep_lease", "lock=job&token=1"])
def test_a_transaction_with_parameters_is_refused(
    http: Served, world: GatewayWorld, query: str
) -> None:
    """Otherwise it would write without the expiry or the lock that its caller wants."""
    answer = http(f"POST /v1/transaction?{query}", {"put": {"a": "1"}})
    assert (answer.status, world.store.value(b"a")) == (400, None)


def test_a_key_may_be_required_not_to_have_a_version(http: Served, world: GatewayWorld) -> None:
    """`If-None-Match` with an ETag refuses only that version."""
    condition = {"If-None-Match": http("PUT /v1/keys/a", b"1").headers["etag"]}
    assert http("PUT /v1/keys/a", b"2", condition).status == 412
    http("PUT /v1/keys/a", b"3")
    assert http("PUT /v1/keys/a", b"4", condition).status == 200
    assert world.store.value(b"a") == b"4"


def test_a_condition_on_a_key_that_always_changes(http: Served, world: GatewayWorld) -> None:
    """The request gives up, and says that it has changed nothing."""

    async def change_after_read(operation: Any) -> None:
        if isinstance(operation, Get):
            world.store.write(Put(b"a", b"other"))

    http("PUT /v1/keys/a", b"1")
    http.client.after = change_after_read
    answer = http("PUT /v1/keys/a", b"2", {"If-Match": "*"})
    assert (answer.status, answer["outcome"]) == (503, "not done")
    assert world.store.value(b"a") == b"other"


def test_a_read_during_a_recovery_is_repeated(http: Served, world: GatewayWorld) -> None:
    """A value of the old epoch must not get an ETag of the new one."""

    async def recover(_operation: Any) -> None:
        http.client.after = no_fault
        world.store.recover()
        world.store.write(Put(b"a", b"new"))
        await http.client.get("other")

    http("PUT /v1/keys/a", b"old")
    http.client.after = recover
    first = http("GET /v1/keys/a")
    second = http("GET /v1/keys/a")
    assert (first.body, first.headers["etag"]) == (b"new", second.headers["etag"])


def test_a_bug_gives_an_unknown_outcome(http: Served, world: GatewayWorld) -> None:
    """The write may have been made. Only the log has the exception, and the gateway goes on."""
    http.client.after = failing(KeyError("detail"), lambda each: isinstance(each, Put))
    answer = http("PUT /v1/keys/a", b"1")
    assert (answer.status, answer["outcome"]) == (500, "unknown")
    assert b"detail" not in answer.body and "detail" in world.take_failure()
    assert http("GET /v1/keys/a").body == b"1"


def test_readers_of_one_key_share_only_requests_that_were_not_sent(
    http: Served, world: GatewayWorld
) -> None:
    """So each sees the writes that ended before it began. Each gets an error too."""
    world.store.write(Put(b"a", b"old"))
    pause = http.client.after = Pause(lambda operation: isinstance(operation, Get))
    early = http.begin("GET /v1/keys/a")
    world.until(lambda: pause.is_reached)
    world.store.write(Put(b"a", b"new"))
    sent: list[object] = []

    async def note(operation: object) -> None:
        sent.append(operation)

    http.client.before = note
    late = [http.begin("GET /v1/keys/a") for _ in range(8)]
    assert {call.answer().body for call in late} == {b"new"}
    assert len(sent) < len(late)
    pause.resume()
    assert early.answer().body == b"old"
    http.client.before = failing(NoAnswer("no answer", "silent"), lambda _: True)
    failed = [http.begin("GET /v1/keys/a") for _ in range(8)]
    assert {call.answer().status for call in failed} == {503}


def test_a_gateway_serves_at_once_after_a_recovery(http: Served, world: GatewayWorld) -> None:
    """An ETag from before the recovery matches nothing. The clock is simulated."""
    etag = http("PUT /v1/keys/a", b"1").headers["etag"]
    world.store.recover()
    began_s = world.loop.time()
    # The gateway learns of the recovery from the refusal of the first request.
    assert [http("PUT /v1/keys/a", b"2", {"If-Match": etag}).status for _ in range(2)] == [503, 412]
    assert http("GET /v1/keys/a").body == b"1"
    assert world.loop.time() - began_s < 0.5
