"""Audit lines and metrics are made without their libraries, and look the same."""

from __future__ import annotations

import json
import re
from datetime import UTC, datetime
from pathlib import Path

import pytest
from prometheus_client import CollectorRegistry, Counter, Histogram, generate_latest

from raftudp.client.inspection.json_fields import text_or_base64
from raftudp.gateways.shared.gateway_log import GatewayLog
from raftudp.gateways.shared.probes import Answers

KEYS = (b"", b'a"\\\n\0\x7f', "é\u2028𝄞".encode(), b"\xff\xfe")
TIME = re.compile(r"\d{4}-\d\d-\d\dT[\d:.]+Z")


@pytest.mark.parametrize("log_format", ["json", "console"])
@pytest.mark.parametrize(("level", "count"), [("debug", 2), ("info", 2), ("warning", 0)])
@pytest.mark.parametrize("keys", [(), KEYS])
def test_the_audit_line_of_a_change_is_the_one_of_structlog(
    tmp_path: Path, log_format: str, level: str, count: int, keys: tuple[bytes, ...]
) -> None:
    """No key and no address can end the line or add a field."""
    change = ("app", '::1", "a": "\n', "put", "not done")
    began = datetime.now(UTC)
    with (tmp_path / "log").open("w") as file:
        log = GatewayLog(log_format, level, file.fileno())
        log.audit(*change, keys=list(map(text_or_base64, keys)), bytes=7)
        log.audit_change(change, keys, 7)
    lines = (tmp_path / "log").read_text().split("\n")[:-1]
    assert len(lines) == count
    if lines:
        assert TIME.sub("", lines[0]) == TIME.sub("", lines[1])
    if lines and log_format == "json":
        assert (
            began <= datetime.fromisoformat(json.loads(lines[1])["timestamp"]) <= datetime.now(UTC)
        )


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
