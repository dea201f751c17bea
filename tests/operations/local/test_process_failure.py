"""Why the process of a replica failed."""

from pathlib import Path

import pytest

from raftudp.operations.local.process_failure import ProcessFailure, last_error

EVENT = '{"event": "state", "server": "ss-0"}\n'
NO_DISK = '{"event": "wrong_setting", "why": "no disk"}\n'
NO_KEY = '{"event": "wrong_setting", "why": "no key"}\n'


@pytest.mark.parametrize(
    ("log", "error"),
    [
        ("", None),
        (EVENT, None),
        (NO_DISK + EVENT, None),
        (EVENT + NO_DISK + NO_KEY, "no disk no key"),
        (EVENT + "Traceback (most recent call last):\n  line 1\nOSError: x\n\n", "OSError: x"),
        (EVENT * 2_000 + NO_DISK, "no disk"),
    ],
)
def test_the_error_at_the_end_of_a_log(tmp_path: Path, log: str, error: str | None) -> None:
    """Only the one of the latest process counts, without ordinary log lines."""
    (tmp_path / "ss-0.log").write_text(log)
    assert last_error(tmp_path / "ss-0.log") == error


def test_a_log_that_is_missing_has_no_error(tmp_path: Path) -> None:
    """The user may have deleted it."""
    assert last_error(tmp_path / "ss-0.log") is None


def test_how_a_process_ended() -> None:
    """A signal is no exit status. Only wrong settings need other ones."""
    assert ProcessFailure(-9, None).text == "was killed (signal 9)"
    assert ProcessFailure(2, "no key.").text == "ended with exit status 2: no key"
    assert ProcessFailure(2, None).is_permanent
    assert not ProcessFailure(1, None).is_permanent
