"""The command `log`."""

from collections.abc import Iterable
from typing import Any

import pytest

from raftudp import Client
from raftudp.formats.wire.admin_messages import HistoryAnswer, LogEntry, SummarisedEntry
from raftudp_shell.printing.command_results import ExitStatus
from tests.in_memory_cluster import InMemoryCluster, one_replica
from tests.shell.clusters import change_answers, quorum_lost, three_replicas
from tests.shell.running import Captured, printed_json, run

NOOP = LogEntry(2, "noop")
FIRST = LogEntry(1, "command")
SECOND = LogEntry(2, "command")


def with_logs(logs: dict[str, tuple[int, tuple[LogEntry, ...]]], **state: Any) -> InMemoryCluster:
    """Replicas that report the index of their first entry, and these entries."""
    cluster = three_replicas(**state)
    for name, (first, entries) in logs.items():
        change_answers(cluster, name, HistoryAnswer, first_index=first, entries=entries)
    return cluster


def one_log() -> InMemoryCluster:
    """ss-1 is stopped, and ss-2 tells its status but not its log."""
    cluster = with_logs({"ss-0": (4, (SECOND,))}, stopped={"ss-1"})
    return change_answers(cluster, "ss-2", HistoryAnswer, request=0)


def cluster() -> InMemoryCluster:
    """ss-1 has an entry that was never committed, and ss-2 began with a snapshot."""
    logs = {
        "ss-0": (1, (FIRST, NOOP, SECOND, SECOND)),
        "ss-1": (1, (FIRST, FIRST)),
        "ss-2": (3, ()),
    }
    return with_logs(logs)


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
        ("log ss-2", ExitStatus.FAILED, "ss-2 did not send its log in time"),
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
    assert run(one_log(), line) is status
    assert error in capsys.readouterr().err


def test_other_servers_that_tell_nothing(capsys: Captured) -> None:
    """The log is shown without the logs of the others."""
    run(one_log(), "log ss-0 --count 1")
    told = capsys.readouterr().out
    assert "INDEX  KIND     ss-0\n    4  command     2\n" in told
    assert "ss-1: 127.0.0.1:6001 did not answer" in told
    assert "ss-2: did not send its log in time" in told


def test_what_entries_do(capsys: Captured) -> None:
    """The summary from another server counts only for the same entry."""
    put = SummarisedEntry(1, "command", "put [b]")
    logs = with_logs({"ss-0": (1, (FIRST, SECOND)), "ss-1": (1, (put, put))}, stopped={"ss-2"})
    run(logs, "log ss-0")
    assert [line.rstrip() for line in capsys.readouterr().out.splitlines()[:3]] == [
        "INDEX  KIND     ss-0  ss-1  DOES",
        "    1  command     1     1  put [b]",
        "    2  command     2    1!",
    ]
    assert printed_json(capsys, logs, "log ss-1")[0]["entries"][0]["summary"] == "put [b]"


def test_without_a_name_it_is_the_log_of_the_leader(capsys: Captured) -> None:
    assert printed_json(capsys, three_replicas("ss-1"), "log")[0]["name"] == "ss-1"
    assert run(quorum_lost(), "log") is ExitStatus.FAILED
    assert "log ss-0" in capsys.readouterr().err


@pytest.fixture
def ticking(monkeypatch: pytest.MonkeyPatch) -> InMemoryCluster:
    """A replica that reports two writes, and then only ticks, in two terms."""
    entries = (
        *(SummarisedEntry(1, "command", f"put {key}") for key in "ab"),
        *(SummarisedEntry(term, "command", "tick") for term in [1] * 198 + [2] * 100),
    )

    def ask_history(_: Client, servers: Iterable[str], **options: Any) -> dict[str, HistoryAnswer]:
        last = options["last_index"]
        told = entries[:last][-options["entries_maximum"] :]
        return dict.fromkeys(servers, HistoryAnswer(1, 300, last - len(told) + 1, told, ()))

    monkeypatch.setattr(Client, "ask_history", ask_history)
    return change_answers(one_replica(), "ss-0", last_log_index=len(entries))


def test_ticks_are_folded_for_people_only(capsys: Captured, ticking: InMemoryCluster) -> None:
    run(ticking, "log ss-0 --count 3")
    out = capsys.readouterr().out
    assert [line.rstrip() for line in out.splitlines()[1:4]] == [
        "      2  command     1  put b",
        "  3-200  command     1  198 ticks",
        "201-300  command     2  100 ticks",
    ]
    assert "A tick records" in out
    entries = printed_json(capsys, ticking, "log ss-0 --count 3")[0]["entries"]
    assert [entry["index"] for entry in entries] == [298, 299, 300]


def test_the_search_for_writes_is_limited(
    capsys: Captured, ticking: InMemoryCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("raftudp_shell.running.commands.log.EARLIER_PAGES", 1)
    run(ticking, "log ss-0")
    assert "225-300" in capsys.readouterr().out.splitlines()[1]
