"""What etcd's JSON accepts, and what it means."""

from __future__ import annotations

import asyncio
import json
from typing import Any

import pytest
from google.protobuf.json_format import MessageToDict
from hypothesis import given
from hypothesis import strategies as st

from raftudp.gateways.etcd.protocol.json_messages import (
    DECODER,
    DEPTH_MAXIMUM,
    fields_of,
    message_from,
)
from raftudp.gateways.etcd.protocol.messages import Proto, pb
from tests.gateways.etcd.test_connections import serve
from tests.gateways.http.conftest import world as world  # noqa: PLC0414  # the fixture
from tests.gateways.http.world import ADMINISTRATOR_TOKEN, World

TOKEN = {"Authorization": ADMINISTRATOR_TOKEN}


def in_range(text: str, **fields: Any) -> tuple[Proto, bytes, Proto]:
    body = b'{"key": "YQ==", %b}' % text.encode()
    return pb.RangeRequest, body, pb.RangeRequest(key=b"a", **fields)


def in_transaction(text: str, **fields: Any) -> tuple[Proto, bytes, Proto]:
    return pb.TxnRequest, b"{%b}" % text.encode(), pb.TxnRequest(**fields)


ACCEPTED = [
    in_range('"limit": "7"', limit=7),
    in_range('"limit": 0.7e1', limit=7),
    in_range('"limit": "70e-1"', limit=7),
    in_range('"limit": 9007199254740993.0', limit=2**53 + 1),
    in_range('"limit": "-9223372036854775808"', limit=-(2**63)),
    in_range('"limit": null, "keys_only": null, "range_end": null'),
    in_range('"sortOrder": "DESCEND", "sort_target": 1.0', sort_order=2, sort_target=1),
    in_range('"sort_order": "descend", "sort_target": "1"'),
    in_range('"Limit": 1, "[x]": {"a": [1.5]}, "x": 1, "x": 2'),
    in_range('"rangeEnd": "-_8"', range_end=b"\xfb\xff"),
    in_transaction('"success": [{"request_txn": {}}]', success=[{"request_txn": pb.TxnRequest()}]),
    in_transaction(
        '"compare": [{"key": "YQ==", "version": null, "lease": 0}]',
        compare=[{"key": b"a", "lease": 0}],
    ),
]
NO_INTEGERS = ('"+1"', '"01"', '"1_0"', '"\u0661"', '" 1"', '""', "1.5", "true", "[1]", str(2**63))
REFUSED = [
    *(in_range(f'"limit": {text}') for text in NO_INTEGERS),
    *(in_range(f'"limit": {text}') for text in ("1e999999999", "1e-999999999", "1e" + "9" * 30)),
    *(in_range(f'"sort_order": {text}') for text in ("1.5", "true", "[]", str(2**31))),
    *(in_range(f'"range_end": {text}') for text in ('"Y"', '"YWJj===="', '"+_8="', '"é"', "5")),
    in_range('"keys_only": 1'),
    in_range('"keys_only": "true"'),
    in_range('"unknown": NaN'),
    in_range('"key": "Yg=="'),
    in_range('"keys_only": null, "keysOnly": true'),
    *(in_transaction(f'"compare": {text}') for text in ("{}", "[null]", "[[]]", '[""]')),
    in_transaction('"compare": [{"key": "YQ==", "version": 0, "value": ""}]'),
    in_transaction('"success": [{"request_txn": []}]'),
    *((pb.TxnRequest, body) for body in (b"null", b"[]", b"\x0c{}", b'{"x": "\xff"}')),
    *((pb.TxnRequest, "{}".encode(name)) for name in ("utf-8-sig", "utf-16", "utf-16-le")),
]


@pytest.mark.parametrize(("kind", "body", "meaning"), ACCEPTED)
def test_what_a_request_means(kind: Proto, body: bytes, meaning: Proto) -> None:
    """Numbers are exact. Unknown fields and unknown names in enums have no effect."""
    assert message_from(DECODER.decode(body.decode()), kind) == meaning


def test_invalid_requests_are_refused(world: World) -> None:
    """None is taken for something similar."""
    http = serve(world)
    others = [(pb.TxnRequest, body) for body in (b"{} x", b"{}{}", b"[" * 100_000)]
    for kind, body, *_ in (*REFUSED, *others):
        answer = http(f"POST /v3/kv/{'txn' if kind is pb.TxnRequest else 'range'}", body, TOKEN)
        assert (answer.status, answer["code"]) == (400, 3), body
        assert "the body is not valid" in answer["message"], body


def test_the_depth_of_messages_has_a_limit() -> None:
    """protobuf could not read a deeper one again."""

    def nested(innermost: str) -> Proto:
        count = DEPTH_MAXIMUM // 2 - 1
        text = '{"success": [{"request_txn": ' * count + innermost + "}]}" * count
        return message_from(DECODER.decode(text), pb.TxnRequest)

    assert nested('{"success": [{}]}').success
    with pytest.raises(ValueError, match="nested"):
        nested('{"success": [{"request_txn": {}}]}')


@pytest.mark.parametrize("rest", [b"x", b'{"cancel_request": 5}'])
def test_an_invalid_message_ends_an_open_stream(world: World, rest: bytes) -> None:
    """The caller learns it at once, and not at the end of its body."""
    chunk = b"%x\r\n%b\r\n" % (len(rest), rest)
    chunked = {**TOKEN, "Content-Length": None, "Transfer-Encoding": "chunked"}
    assert serve(world)("POST /v3/watch", chunk, chunked).status == 400


@pytest.mark.parametrize(
    ("timeout", "status", "code"), [("1m", 504, 4), ("0S", 504, 4), ("1", 400, 3)]
)
@pytest.mark.parametrize("path", ["kv/put", "watch"])
def test_grpc_timeout(world: World, path: str, timeout: str, status: int, code: int) -> None:
    """etcd takes it too."""
    http = serve(world)
    http.client.before = lambda _: asyncio.Event().wait()
    body = {"create_request": {"key": "YQ=="}} if path == "watch" else {"key": "YQ=="}
    answer = http(f"POST /v3/{path}", body, {**TOKEN, "Grpc-Timeout": timeout})
    assert (answer.status, answer["code"]) == (status, code)


def messages(kind: Any, depth: int = 0) -> st.SearchStrategy[dict[str, Any]]:
    """The arguments of a message."""
    fields: dict[str, st.SearchStrategy[Any]] = {}
    for field in kind.fields:
        if field.message_type is not None and depth > 2:
            continue
        values = {
            field.TYPE_BYTES: st.binary(max_size=5),
            field.TYPE_STRING: st.text(max_size=3),
            field.TYPE_BOOL: st.booleans(),
            field.TYPE_ENUM: st.integers(0, 5),
            field.TYPE_INT64: st.integers(-(2**63), 2**63 - 1),
            field.TYPE_UINT32: st.integers(0, 2**32 - 1),
            field.TYPE_UINT64: st.integers(0, 2**64 - 1),
        }
        one = messages(field.message_type, depth + 1) if field.message_type else values[field.type]
        fields[field.name] = st.lists(one, max_size=2) if field.is_repeated else one
    return st.fixed_dictionaries({}, optional=fields)


CLASSES = [each for each in vars(pb).values() if not each.DESCRIPTOR.enum_types]


@given(st.one_of([st.tuples(st.just(each), messages(each.DESCRIPTOR)) for each in CLASSES]))
def test_messages_have_the_json_form_of_protobuf(drawn: tuple[Proto, dict[str, Any]]) -> None:
    """In both directions, and with both forms of names."""
    kind, arguments = drawn
    message = kind(**arguments)
    assert fields_of(message) == MessageToDict(message, preserving_proto_field_name=True)
    for fields in (fields_of(message), MessageToDict(message)):
        assert message_from(DECODER.decode(json.dumps(fields)), kind) == message
