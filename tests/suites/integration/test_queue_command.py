"""The shell's command `queue`, with real workers."""

import json
import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta
from typing import Any

import pytest

from raftudp import Client, Job
from tests.suites.integration.captured_shell import Captured, last_object, shell
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster, wait_until


@pytest.fixture
def client(real: RealCluster) -> Iterator[Client]:
    with real.client(timeout=TIMEOUT_S) as client:
        client.delete_prefix("")
        yield client


def fail(job: Job[Any]) -> None:
    raise ValueError("\x1b[2Jfirst\n" + "more\n" * 20 + "last")


def add_failed(client: Client, count: int) -> None:
    """Jobs without a record of their failure, as an early release has left them."""
    for first in range(0, count, 100):
        numbers = range(first, min(first + 100, count))
        client.transact(put={f"q/failed/{number:05}": "1" for number in numbers})


def test_failures_are_shown_without_control_characters(client: Client, capsys: Captured) -> None:
    client.put(b"q/waiting/a\xff", b"\x00\xfe")
    client.queue("q/", bytes, attempts=1).work(fail, until_empty=True)
    client.transact(put={"q/failed/old": "1", "q/waiting/b": "2"})
    capsys.readouterr()
    assert shell(client, "queue q") == 0
    text = capsys.readouterr().out
    assert text.startswith("q/: 1 waiting, 0 running, 2 failed\n\na\\xff\n")
    assert re.search(rf"(?s)UTC.*:{os.getpid()}.*\\x00\\xfe.*\\x1b\[2Jfirst.*not recorded", text)
    assert text.replace("\n", "").isprintable() and text.count("more") < 10

    assert shell(client, "queue q --json") == 0
    new, old = last_object(capsys)["items"]
    assert (new["id"], new["value"], new["attempts"]) == ({"base64": "Yf8="}, {"base64": "AP4="}, 1)
    assert "\x1b[2Jfirst" in new["reason"]
    assert datetime.fromisoformat(new["time"]).utcoffset() == timedelta(0)
    assert old == {"id": "old", "value": "1"} | dict.fromkeys(
        ("reason", "time", "worker", "attempts")
    )
    assert shell(client, r"queue q retry 'a\xff' --escapes") == 0
    assert client.get(b"q/waiting/a\xff").value == b"\x00\xfe"


@pytest.mark.parametrize(
    ("words", "status", "waiting"),
    [
        ("q retry 00000 00001 00000", 0, 2),
        ("retry q/ 00000", 0, 1),
        ("q 00000 retry", 0, 1),
        ("retry q/failed/00000", 0, 1),
        ("q retry all", 0, 3),
        ("retry all q", 0, 3),
        ("retry q --all", 0, 3),
        ("show q/failed/ --all", 0, 0),
        ("q retry 00000 absent", 1, 0),
        ("q retry ''", 1, 0),
        ("q retry", 2, 0),
        ("q retry all 00000", 2, 0),
        ("q retry all --count 1", 2, 0),
        ("retry all", 2, 0),
        ("'' retry all", 2, 0),
        ("q retyr all", 2, 0),
    ],
)
def test_only_the_named_jobs_are_retried(
    client: Client, words: str, status: int, waiting: int
) -> None:
    add_failed(client, 3)
    assert shell(client, f"queue {words}") == status
    assert client.queue("q/", int).counts() == (waiting, 0, 3 - waiting)


def test_a_retry_never_replaces_a_waiting_job(client: Client, capsys: Captured) -> None:
    add_failed(client, 2)
    client.put("q/waiting/00000", "other")
    assert shell(client, "queue q retry 00000") == 1
    assert shell(client, "queue q retry all") == 3
    assert "1 of 2 retries are confirmed" in capsys.readouterr().err
    assert client.get("q/waiting/00000").value == b"other"


def test_queues_can_be_found(client: Client, capsys: Captured) -> None:
    """The second queue begins after the first page of names."""
    add_failed(client, 5_100)
    client.transact(put={"q/high/waiting/a": "1", "settings/a": "1"})
    assert shell(client, "queue --json") == 0
    assert list(map(json.loads, capsys.readouterr().out.splitlines())) == [
        {"prefix": "q/", "waiting": 0, "running": 0, "failed": 5_100},
        {"prefix": "q/high/", "waiting": 1, "running": 0, "failed": 0},
    ]
    assert shell(client, "queue qq", "queue qq retry all", "queue q") == 0
    printed = capsys.readouterr()
    assert printed.err.count("Either the prefix is wrong") == 2
    assert printed.out.count("reason") == 20 and "first 20 of 5,100" in printed.err


def test_a_job_that_fails_again_is_retried_once(client: Client, capsys: Captured) -> None:
    add_failed(client, 100)
    queue = client.queue("q/", int, attempts=1)
    runs = []
    with ThreadPoolExecutor() as pool:
        pool.submit(queue.work, lambda job: runs.append(job.id) or 1 / 0, concurrency=4)
        try:
            assert shell(client, "queue q retry all --json") == 0
            wait_until(lambda: queue.counts() == (0, 0, 100))
        finally:
            queue.stop()
    assert last_object(capsys)["retried"] == len(runs) == 100


def test_ctrl_c_loses_no_job(real: RealCluster, client: Client) -> None:
    add_failed(client, 20_000)
    queue = client.queue("q/", int)
    command = [sys.executable, "-m", "raftudp", "queue", "q", "retry", "all"]
    command += ["--servers", real.servers, "--key-file", str(real.key_file)]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
        wait_until(lambda: queue.counts().waiting)
        process.send_signal(signal.SIGINT)
        _, errors = process.communicate(timeout=TIMEOUT_S)
    assert process.returncode == 3 and errors.endswith(" queue q/\n"), errors
    assert "Traceback" not in errors and sum(queue.counts()) == 20_000
