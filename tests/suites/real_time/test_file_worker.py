"""A file that blocks does not block the event loop."""

import os
import threading
from functools import partial
from unittest.mock import Mock

import pytest

from raftudp.server.runtime.file_worker import FileWorker
from raftudp.server.runtime.log.loggers import LOG_LINES_WAITING_MAXIMUM, LogOutput, line_writer
from raftudp.server.runtime.setting import LogFormat

WAIT_S = 60


def test_jobs_wait_in_order_behind_a_blocked_one_up_to_the_limit() -> None:
    """The caller goes on meanwhile."""
    worker = FileWorker("test", 3)
    may_end = threading.Event()
    done = list[int]()

    def block() -> None:
        may_end.wait(WAIT_S)

    worker.run(block)
    for number in range(3):
        worker.run(partial(done.append, number))
    assert done == []
    may_end.set()
    worker.wait(WAIT_S)
    assert done == [0, 1]


def test_a_log_that_nobody_reads_does_not_block() -> None:
    """The lines that wait are written when the reader continues. Further ones are lost."""
    reader, writer = os.pipe()
    worker = FileWorker("test", LOG_LINES_WAITING_MAXIMUM)
    output = LogOutput(line_writer(LogFormat.JSON, writer), worker)
    for _ in range(2 * LOG_LINES_WAITING_MAXIMUM):
        output.write("x" * 999 + "\n")
    with os.fdopen(reader, "rb") as log:
        lines: list[bytes] = []
        reading = threading.Thread(target=lambda: lines.extend(log))
        reading.start()
        worker.wait(WAIT_S)
        os.close(writer)
        reading.join()
    assert LOG_LINES_WAITING_MAXIMUM <= len(lines) < 2 * LOG_LINES_WAITING_MAXIMUM


def test_a_failed_job_does_not_end_the_worker(capsys: pytest.CaptureFixture[str]) -> None:
    """Otherwise a replica would never notice a new key file again."""
    worker = FileWorker("test", 2)
    later = Mock()
    worker.run(Mock(side_effect=MemoryError))
    worker.run(later)
    worker.wait(WAIT_S)
    assert later.called and "MemoryError" in capsys.readouterr().err
