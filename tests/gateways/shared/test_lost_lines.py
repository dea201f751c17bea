"""After a loss, the first line of a gateway's or replica's log is whole, and counts the loss."""

import json
import resource
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from unittest.mock import Mock

import pytest
import structlog

from raftudp.gateways.shared.audit_words import Operation, Outcome
from raftudp.gateways.shared.gateway_log import GatewayLog
from raftudp.server.runtime.file_worker import FileWorker
from raftudp.server.runtime.log.loggers import configure_logging, new_logger
from raftudp.server.runtime.setting import LogFormat


@contextmanager
def full_disk(size_bytes: int) -> Iterator[None]:
    """Let the kernel cut, and then refuse, the writes beyond this size of a file."""
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (size_bytes, limits[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)


def gateway(descriptor: int) -> Callable[[str], None]:
    log = GatewayLog(LogFormat.JSON, "info", descriptor)
    return lambda key: log.audit_change(
        ("app", "::1", Operation.PUT, Outcome.DONE), [key.encode()], 1
    )


def replica(descriptor: int) -> Callable[[str], None]:
    log = new_logger(LogFormat.JSON, "info", descriptor)
    return lambda key: log.info("audit", keys=[key])


@pytest.mark.parametrize("program", [gateway, replica])
@pytest.mark.parametrize(
    ("rooms", "torn"),
    [([0, 0, 0], 0), ([20, 0, 0], 1), ([20, 20, 0], 2)],
    ids=["between lines", "inside a line", "inside the report too"],
)
def test_a_full_disk(
    tmp_path: Path, program: Callable[[int], Callable[[str], None]], rooms: list[int], torn: int
) -> None:
    path = tmp_path / "log"
    with path.open("a") as file:
        audit = program(file.fileno())
        audit("before")
        for room_bytes in rooms:
            with full_disk(path.stat().st_size + room_bytes):
                audit("lost")
        audit("after")
        audit("later")

    before, *fragments, loss, after, later = path.read_text().splitlines()
    assert len(fragments) == torn
    assert (json.loads(loss)["event"], json.loads(loss)["lost_lines"]) == ("log_lines_lost", 3)
    keys = [json.loads(line)["keys"] for line in (before, after, later)]
    assert keys == [["before"], ["after"], ["later"]]


def test_a_replica_counts_the_lines_that_could_not_wait(capfd: pytest.CaptureFixture[str]) -> None:
    worker = Mock(FileWorker)
    configure_logging(LogFormat.JSON, "info", worker, server="ss-0")
    try:
        for number in range(8):
            structlog.get_logger().info("audit", number=number)
    finally:
        structlog.reset_defaults()

    jobs = [one.args[0] for one in worker.run.call_args_list]
    for job in (*jobs[:2], jobs[7]):  # the queue was full for the others
        job()

    lines = [json.loads(line) for line in capfd.readouterr().out.splitlines()]
    assert [line.get("number") for line in lines] == [0, 1, None, 7]
    assert (lines[2]["lost_lines"], lines[2]["server"]) == (5, "ss-0")
