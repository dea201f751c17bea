"""Requests in JSON that etcd accepts or refuses."""

from typing import Any

from raftudp.gateways.etcd.protocol.messages import Proto, pb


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
