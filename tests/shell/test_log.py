"""The command `log`."""

from __future__ import annotations

import pytest

from raftudp.formats.wire.admin_messages import LogEntry, SummarisedEntry
from raftudp_shell.printing.command_results import ExitStatus
from tests.shell.fakes import Captured, FakeCluster, printed_json, run

NOOP, FIRST, SECOND = LogEntry(2, "noop"), LogEntry(1, "command"), LogEntry(2, "command")


def cluster() -> FakeCluster:
    """ss-1 has an entry that was never committed, and ss-2 began with a snapshot."""
    logs = {
        "ss-0": (1, (FIRST, NOOP, SECOND, SECOND)),
        "ss-1": (1, (FIRST, FIRST)),
        "ss-2": (3, ()),
    }
    return FakeCluster(logs=logs)


def test_for_people(capsys: Captured) -> None:
    """A line for each index, with a term for each server. Marks are explained."""
    assert run(cluster(), "log ss-0") is ExitStatus.DONE
    assert capsys.readouterr().out.splitlines() == [
        "INDEX  KIND     ss-0  ss-1  ss-2",
        "    1  command     1     1     *",
        "    2  noop        2    1!     *",
        "    3  command     2     -     -",
        "    4  command     2     -     -",
        "",
        "ss-0 knows that entries up to index 4 are committed.",
        "! another entry than that of ss-0; it will be replaced on one of them",
        "- not in this log",
        "* part of a snapshot",
    ]


def test_for_programs(capsys: Captured) -> None:
    """One object for each server, this one first."""
    logs = printed_json(capsys, cluster(), "log ss-1")
    assert [log["name"] for log in logs] == ["ss-1", "ss-0", "ss-2"]
    assert logs[0] == {
        "name": "ss-1",
        "commit_index": 4,
        "entries": [
            {"index": 1, "term": 1, "kind": "command"},
            {"index": 2, "term": 1, "kind": "command"},
        ],
    }


@pytest.mark.parametrize(
    ("line", "status", "error"),
    [
        ("log ss-2", ExitStatus.FAILED, "ss-2 does not tell its log: its version is too old"),
        ("log ss-1", ExitStatus.FAILED, "ss-1: 127.0.0.1:6001 did not answer"),
        (
            "log ss-0 --count 65",
            ExitStatus.WRONG_USAGE,
            "--count needs a whole number from 1 to 64",
        ),
        ("log ss-0 --count x", ExitStatus.WRONG_USAGE, "--count needs a whole number from 1 to 64"),
    ],
)
def test_errors(capsys: Captured, line: str, status: ExitStatus, error: str) -> None:
    """They name the server that is the reason."""
    fake = FakeCluster(silent={"ss-1"}, logs={"ss-0": (4, (SECOND,))})
    assert run(fake, line) is status
    assert error in capsys.readouterr().err


def test_other_servers_that_tell_nothing(capsys: Captured) -> None:
    """The log is shown without the logs of the others."""
    run(FakeCluster(silent={"ss-1"}, logs={"ss-0": (4, (SECOND,))}), "log ss-0 --count 1")
    told = capsys.readouterr().out
    assert "INDEX  KIND     ss-0\n    4  command     2\n" in told
    assert "ss-1: 127.0.0.1:6001 did not answer" in told
    assert "ss-2: does not tell its log: its version is too old" in told


def test_what_entries_do(capsys: Captured) -> None:
    """ss-0 is too old for summaries. That of another server counts only for the same entry."""
    put = SummarisedEntry(1, "command", "put [b]")
    fake = FakeCluster(logs={"ss-0": (1, (FIRST, SECOND)), "ss-1": (1, (put, put))})
    run(fake, "log ss-0")
    assert [line.rstrip() for line in capsys.readouterr().out.splitlines()[:3]] == [
        "INDEX  KIND     ss-0  ss-1  DOES",
        "    1  command     1     1  put [b]",
        "    2  command     2    1!",
    ]
    assert printed_json(capsys, fake, "log ss-1")[0]["entries"][0]["summary"] == "put [b]"
