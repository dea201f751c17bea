"""Keys, conditions and transactions."""

from __future__ import annotations

import pytest

from raftudp.errors import StoreFull
from raftudp.store.commands import Put
from tests.gateway.memory_store import failing
from tests.gateway.world import Served, World


@pytest.mark.parametrize("path", ["/v1/keys/a%2F..%FF", "/v1/keys?key=a/..%FF"])
def test_write_read_and_delete(http: Served, world: World, path: str) -> None:
    """Keys and values are exact bytes."""
    etag = http(f"PUT {path}", b"\xff\r\n").headers["etag"]
    assert world.store.value(b"a/..\xff") == b"\xff\r\n"
    for read in (http(f"GET {path}"), http("GET /v1/key?key=a/..%FF")):
        assert (read.body, read.headers["etag"]) == (b"\xff\r\n", etag)
    assert http(f"DELETE {path}")["found"] is True
    assert http(f"GET {path}").status == 404


def test_lists_come_in_pages(http: Served) -> None:
    """`more` is exact."""
    http("POST /v1/transaction", {"put": dict.fromkeys("abcd", "")})
    pages = [http(f"GET /v1/keys?limit=2&after={after}") for after in ("", "b")]
    found = [([item["key"] for item in page["items"]], page["more"]) for page in pages]
    assert found == [(["a", "b"], True), (["c", "d"], False)]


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
    http: Served, world: World, request_line: str, name: str, value: str
) -> None:
    """Nothing is changed."""
    revision = world.store.state.last_applied
    answer = http(request_line, {"put": {"a": "1"}}, {name: value})
    assert (answer.status, world.store.state.last_applied) == (400, revision)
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


def test_the_log_names_who_has_filled_the_store(http: Served, world: World) -> None:
    """The caller that is refused does not learn it."""
    small, large = (world.add_token(name, write=[""]) for name in ("small", "large"))
    http("PUT /v1/keys/a", bytes(999), token=large)
    http("PUT /v1/keys/b", token=small)
    http.client.before = failing(StoreFull("full"), lambda each: isinstance(each, Put))
    answer = http("PUT /v1/keys/c", token=small)
    assert answer.status == 507 and b"large" not in answer.body
    (line,) = world.lines("http_refused")
    assert (line["top_token_name"], line["top_token_use"]) == ("large", 1_000)
