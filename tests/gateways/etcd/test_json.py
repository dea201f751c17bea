"""What etcd's JSON accepts, and what it means."""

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
from tests.gateways.etcd.grpc_caller import serve
from tests.gateways.etcd.json_cases import ACCEPTED, REFUSED
from tests.gateways.http.conftest import world as world  # noqa: PLC0414  # the fixture
from tests.gateways.http.world import ADMINISTRATOR_TOKEN, GatewayWorld

TOKEN = {"Authorization": ADMINISTRATOR_TOKEN}


@pytest.mark.parametrize(("kind", "body", "meaning"), ACCEPTED)
def test_what_a_request_means(kind: Proto, body: bytes, meaning: Proto) -> None:
    """Numbers are exact. Unknown fields and unknown names in enums have no effect."""
    assert message_from(DECODER.decode(body.decode()), kind) == meaning


def test_invalid_requests_are_refused(world: GatewayWorld) -> None:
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
def test_an_invalid_message_ends_an_open_stream(world: GatewayWorld, rest: bytes) -> None:
    """The caller learns it at once, and not at the end of its body."""
    chunk = b"%x\r\n%b\r\n" % (len(rest), rest)
    chunked = {**TOKEN, "Content-Length": None, "Transfer-Encoding": "chunked"}
    assert serve(world)("POST /v3/watch", chunk, chunked).status == 400


@pytest.mark.parametrize(
    ("timeout", "status", "code"), [("1m", 504, 4), ("0S", 504, 4), ("1", 400, 3)]
)
@pytest.mark.parametrize("path", ["kv/put", "watch"])
def test_grpc_timeout(world: GatewayWorld, path: str, timeout: str, status: int, code: int) -> None:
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
