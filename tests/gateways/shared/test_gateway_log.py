"""The fields of an audit line, and the metrics that a gateway counts without their library."""

import json
import re
from pathlib import Path

from prometheus_client import CollectorRegistry, Counter, Histogram, generate_latest

from raftudp.gateways.shared.gateway_log import GatewayLog
from raftudp.gateways.shared.probes import Answers

KEYS = (b"", b'a"\\\n\0\x7f', "é\u2028𝄞".encode(), b"\xff\xfe")


def test_the_audit_line_of_a_change(tmp_path: Path) -> None:
    """No key and no address can end the line or add a field."""
    address = '::1", "a": "\n'
    with (tmp_path / "log").open("w") as file:
        log = GatewayLog("json", "info", file.fileno())
        log.audit_change(("app", address, "put", "not done"), KEYS, 7)

    line = json.loads((tmp_path / "log").read_text())
    assert list(line.items())[1:] == [
        ("event", "audit"),
        ("level", "info"),
        ("message", "put by app: not done."),
        ("token_name", "app"),
        ("address", address),
        ("operation", "put"),
        ("outcome", "not done"),
        ("keys", ["", 'a"\\\n\0\x7f', "é\u2028𝄞", {"base64": "//4="}]),
        ("bytes", 7),
    ]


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
