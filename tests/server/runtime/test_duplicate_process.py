"""Two processes that use the same instance."""

import pytest

from raftudp.core.consensus.vocabulary import ServerId
from raftudp.limits import SENDING_PROCESSES_MAXIMUM
from raftudp.server.runtime.transport.duplicate_process import OVERLAP_US, DuplicateProcessWatch

ONE = ServerId("ss-1", b"its-incarnation.")
BEFORE = b"p" * 16
AFTER = b"q" * 16
THIRD = b"r" * 16


def test_a_restart_is_no_duplicate() -> None:
    """After a restart, messages of the old process still arrive for a while, and then stop.

    This happens twice.
    """
    watch = DuplicateProcessWatch()
    now_us = 0
    for old, new in ((BEFORE, AFTER), (AFTER, THIRD)):
        watch.observe(ONE, old, now_us)
        watch.observe(ONE, new, now_us + 1)
        watch.observe(ONE, old, now_us + OVERLAP_US)
        for later in range(10):
            watch.observe(ONE, new, now_us + later * OVERLAP_US)
        now_us += 10 * OVERLAP_US
    assert watch.take_found() == []


def test_two_running_processes_are_reported_once() -> None:
    """By every server that gets messages from both."""
    watch = DuplicateProcessWatch()
    for now_us in range(0, 4 * OVERLAP_US, OVERLAP_US // 10):
        watch.observe(ONE, BEFORE, now_us)
        watch.observe(ONE, AFTER, now_us)
    assert watch.take_found() == [ONE]
    assert watch.take_found() == []


def test_another_identity_is_another_server() -> None:
    """A replica that starts empty has another process and another instance ID."""
    watch = DuplicateProcessWatch()
    for now_us in range(0, 4 * OVERLAP_US, OVERLAP_US // 10):
        watch.observe(ONE, BEFORE, now_us)
        watch.observe(ONE._replace(instance_id=b"another-life...."), AFTER, now_us)
    assert watch.take_found() == []


@pytest.mark.parametrize(
    ("others", "found"), [(SENDING_PROCESSES_MAXIMUM - 1, [ONE]), (SENDING_PROCESSES_MAXIMUM, [])]
)
def test_a_limited_number_of_instances_is_remembered(others: int, found: list[ServerId]) -> None:
    """The oldest one is forgotten."""
    watch = DuplicateProcessWatch()
    watch.observe(ONE, BEFORE, 0)
    watch.observe(ONE, AFTER, 0)
    for number in range(others):
        watch.observe(ONE._replace(instance_id=number.to_bytes(16)), THIRD, 0)
    watch.observe(ONE, BEFORE, OVERLAP_US)
    assert watch.take_found() == found
