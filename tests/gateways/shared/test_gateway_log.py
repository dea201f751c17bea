"""The fields of an audit line, and the metrics that a gateway counts without their library."""

import json
import re
from itertools import product
from pathlib import Path

import pytest
from prometheus_client import CollectorRegistry, Counter, Histogram, generate_latest

from raftudp.gateways.shared.access.rights import KeyRight
from raftudp.gateways.shared.access_log import denial_fields
from raftudp.gateways.shared.audit_words import Operation, Outcome
from raftudp.gateways.shared.gateway_log import GatewayLog
from raftudp.gateways.shared.probes import Answers
from raftudp.server.runtime.log.key_fields import key_text
from raftudp.server.runtime.setting import LogFormat

KEYS = (b"", b'a"\\\n\0\x7f', "é\u2028𝄞".encode(), b"\xff\xfe")


def test_the_audit_line_of_a_change(tmp_path: Path) -> None:
    """No key and no address can end the line or add a field."""
    address = '::1", "a": "\n'
    with (tmp_path / "log").open("w") as file:
        log = GatewayLog(LogFormat.JSON, "info", file.fileno())
        log.audit_change(("app", address, Operation.PUT, Outcome.NOT_DONE), KEYS, 7)

    line = json.loads((tmp_path / "log").read_text())
    assert list(line.items())[1:] == [
        ("event", "audit"),
        ("level", "info"),
        ("message", "put by app: not done."),
        ("token_name", "app"),
        ("address", address),
        ("operation", "put"),
        ("outcome", "not done"),
        ("keys", ["", 'a"\\\n\0\x7f', "é\u2028𝄞", r"\xff\xfe"]),
        ("bytes", 7),
    ]


@pytest.mark.parametrize("log_format", [LogFormat.TEXT, LogFormat.CONSOLE])
def test_a_text_line_has_plain_words(tmp_path: Path, log_format: LogFormat) -> None:
    """These formats would show the `repr` of an enum."""
    with (tmp_path / "log").open("w") as file:
        log = GatewayLog(log_format, "info", file.fileno())
        fields = denial_fields(KeyRight.WRITE, b"a")
        log.audit("app", "::1", Operation.PUT, Outcome.NOT_DONE, **fields)

    line = (tmp_path / "log").read_text()
    assert "put by app: not done." in line
    assert "<" not in line


def test_different_keys_have_different_texts() -> None:
    """A backslash in a usual key stays as it is."""
    pieces = (b"\\", b"x", b"ff", b"5c", b"\xff", b"\xc3", b"\xa9")
    keys = {b"".join(each) for count in range(6) for each in product(pieces, repeat=count)}

    assert len(set(map(key_text, keys))) == len(keys)
    assert key_text(rb"C:\temp") == r"C:\temp"


def test_a_denied_key_is_text() -> None:
    fields = denial_fields(KeyRight.READ, b"\xfe", b"\xff")

    assert fields == {"right": "read", "key": r"\xfe", "range_end": r"\xff"}


@pytest.mark.parametrize("filler", [b"a", b"\0", b"\xff", "é".encode()])
@pytest.mark.parametrize("count", [128, 1_000])
def test_many_keys_are_spread_over_whole_lines(tmp_path: Path, filler: bytes, count: int) -> None:
    """Their size in JSON counts, and the size of the write is logged once."""
    keys = [b"%d" % number + filler * 25 for number in range(count)]
    with (tmp_path / "log").open("w") as file:
        log = GatewayLog(LogFormat.JSON, "info", file.fileno())
        log.audit_change(("app", "::1", Operation.TRANSACTION, Outcome.DONE), keys, 7)

    texts = (tmp_path / "log").read_bytes().splitlines()
    lines = list(map(json.loads, texts))
    assert 3_000 < max(map(len, texts)) < 4_096
    assert [key for line in lines for key in line["keys"]] == list(map(key_text, keys))
    assert [line["part"] for line in lines] == list(range(1, lines[0]["parts"] + 1))
    assert sum(line["bytes"] for line in lines) == 7


def test_answers_are_counted_as_the_library_counts() -> None:
    """The same series with the same values, also at the bounds of buckets."""
    ours = CollectorRegistry()
    theirs = CollectorRegistry()
    answers = Answers()
    ours.register(answers)
    labels = ("route", "method", "status")
    requests = Counter("raftudp_http_requests", "", labels, registry=theirs)
    durations = Histogram("raftudp_http_request_duration_seconds", "", labels[:1], registry=theirs)
    for route, status, duration_s in [("/a", 200, 0), ("/b", 200, 0.25), ("/a", 503, 11)] * 2:
        answers.count(route, "GET", status, duration_s)
        requests.labels(route, "GET", status).inc()
        durations.labels(route).observe(duration_s)

    def series(registry: CollectorRegistry) -> str:
        return re.sub(r"# HELP.*|(_created\{.*\}) .*", r"\1", generate_latest(registry).decode())

    assert series(ours) == series(theirs)
