"""Running lines: the two outputs and the exit status."""

import io
import json
import os
import signal
from collections.abc import Iterator

import pytest

from raftudp.errors import InvalidRequest, NoAnswer, NotDone, OutcomeUnknown
from raftudp_shell.printing.command_results import ExitStatus
from raftudp_shell.printing.output import Output
from raftudp_shell.running.commands import leader
from raftudp_shell.running.servers import Servers
from raftudp_shell.running.signals import Ended
from raftudp_shell.shell import Shell
from tests.shell.fakes import (
    ADDRESSES,
    Captured,
    FakeCluster,
    FakeProcessManager,
    context_for,
    printed,
    run,
)


def test_a_session_from_a_pipe(capsys: Captured) -> None:
    """Results go to standard output, and standard error stays empty."""
    status = run(FakeCluster(), "submit write a 1", "submit read a", "", "# a comment", "sub r b")
    out, err = capsys.readouterr()
    assert out == "done: a = 1  (revision 5)\na = 1  (revision 5)\nb is absent\n"
    assert err == ""
    assert status is ExitStatus.DONE


def test_a_command_after_exit_is_not_run() -> None:
    """`exit` ends the run."""
    cluster = FakeCluster()
    assert run(cluster, "exit", "submit write a 1") is ExitStatus.DONE
    assert not cluster.values


def test_an_error_names_its_line(capsys: Captured) -> None:
    """Errors go to standard error with the number of the line. The lines after it are run."""
    status = run(FakeCluster(), "submit write a 1", "sub", "submit read a")
    out, err = capsys.readouterr()
    assert err.startswith("line 2: 'submit' is incomplete")
    assert out.count("a = 1") == 2
    assert status is ExitStatus.WRONG_USAGE


@pytest.mark.parametrize(
    ("failure", "line", "status", "text"),
    [
        (NoAnswer("nobody leads", "no-leader"), "sub r a", ExitStatus.FAILED, "nobody leads"),
        (NotDone("not done, silence"), "sub w a 1", ExitStatus.FAILED, "not done, silence"),
        (InvalidRequest("a key has at most"), "sub w a 1", ExitStatus.FAILED, "a key has at most"),
        (OutcomeUnknown("write 7 timed out", "7"), "sub w a 1", ExitStatus.UNKNOWN, "write 7"),
        (KeyboardInterrupt(), "sub w a 1", ExitStatus.UNKNOWN, "its outcome is unknown"),
        (Ended(), "sub w a 1", ExitStatus.UNKNOWN, "its outcome is unknown"),
        (KeyboardInterrupt(), "sub r a", ExitStatus.FAILED, "it changes nothing"),
        (ZeroDivisionError("x"), "sub r a", ExitStatus.FAILED, "a bug in raftudp"),
        (ZeroDivisionError("x"), "sub w a 1", ExitStatus.UNKNOWN, "a bug in raftudp"),
    ],
)
def test_failures_are_one_line_and_a_status(
    capsys: Captured, failure: BaseException, line: str, status: ExitStatus, text: str
) -> None:
    """The error has one line, and the exit status tells whether the outcome is known."""
    assert run(FakeCluster(failure=failure), line) is status
    out, err = capsys.readouterr()
    assert out == ""
    assert err.startswith("line 1: ")
    assert text in err
    assert err.count("\n") == 1


@pytest.mark.parametrize(
    ("line", "command"),
    [
        ("put 'two words' 1", "get 'two words'"),
        ('submit transaction "is alice 100" "is bob 0" "write bob 30"', "submit read bob"),
        ("""submit transaction "absent a" "delete 'two words'" """, "submit read 'two words'"),
        ('submit transaction "is alice 100"', "submit read alice"),
        ("del a --prefix", "ls a"),
        ("revert a 3", "get a"),
        ("member add ss-1", "status"),
        ("unlock a --yes", "locks"),
    ],
)
def test_an_interrupted_change_names_the_command_that_shows_its_outcome(
    capsys: Captured, line: str, command: str
) -> None:
    """The command can be copied: it has the key only, in quotes if necessary."""
    assert run(FakeCluster(failure=KeyboardInterrupt()), line) is ExitStatus.UNKNOWN
    assert capsys.readouterr().err.endswith(f"To check, run: {command}\n")


def test_the_highest_status_counts() -> None:
    """An unknown outcome counts more than wrong usage, and wrong usage more than a failure, in
    any order.
    """
    cluster = FakeCluster()
    assert run(cluster, "submit compare a 1 2", "submit read a") is ExitStatus.FAILED
    assert run(cluster, "nonsense", "submit compare a 1 2") is ExitStatus.WRONG_USAGE
    cluster.failure = OutcomeUnknown("timed out", "7")
    assert run(cluster, "submit write a 1", "nonsense") is ExitStatus.UNKNOWN


def test_ctrl_c_ends_a_script() -> None:
    """The commands after the interrupted one are not run."""
    cluster = FakeCluster(failure=KeyboardInterrupt())
    assert run(cluster, "submit read a", "leader transfer ss-1") is ExitStatus.FAILED
    assert cluster.leader == "ss-0"


@pytest.mark.parametrize("interruption", [KeyboardInterrupt, Ended])
@pytest.mark.parametrize("is_typed", [True, False])
def test_an_interruption_between_two_lines_fails_only_a_script(
    capsys: Captured, interruption: type[BaseException], is_typed: bool
) -> None:
    def lines() -> Iterator[str]:
        yield "servers"
        raise interruption

    shell = Shell.with_context(context_for(FakeCluster()), Output())
    shell.run_all(lines(), "line", is_typed=is_typed)
    expected = (0, "") if is_typed else (1, "interrupted: nothing was run from line 2 on\n")
    assert (shell.exit_status, capsys.readouterr().err) == expected


class Interrupted(tuple[str, ...]):
    """Commands, with Ctrl-C after the first."""

    def __iter__(self) -> Iterator[str]:
        yield self[0]
        raise KeyboardInterrupt


@pytest.mark.parametrize(("is_file", "status"), [(True, 1), (False, 0)])
def test_a_signal_is_a_normal_end_of_up_only_at_a_pipe(is_file: bool, status: int) -> None:
    shell = Shell.with_context(context_for(FakeCluster(), processes=FakeProcessManager()), Output())
    reader, writer = os.pipe()
    with os.fdopen(reader) as pipe, os.fdopen(writer, "w"):
        shell.stdin = io.StringIO() if is_file else pipe
        shell.run_all(Interrupted(["servers"]), "line")
    assert shell.exit_status == status


def test_commands_that_were_never_run_are_no_success(
    capsys: Captured, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Those after the interrupted one, and one that was still being read."""
    # Another test in this process may have left its own handler.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    shell = Shell.with_context(context_for(FakeCluster()), Output())
    shell.run_all(Interrupted(["servers", "submit write a 1"]), "command")
    assert shell.exit_status is ExitStatus.FAILED
    assert "nothing was run from command 2 on" in capsys.readouterr().err
    shell = Shell.with_context(context_for(FakeCluster()), Output())
    monkeypatch.setattr(
        "raftudp_shell.running.line_runner.parse", lambda *_: signal.raise_signal(signal.SIGINT)
    )
    shell.run_all(iter(["submit write a 1", "servers"]), "line")
    assert shell.exit_status is ExitStatus.FAILED
    assert "line 1: interrupted before it was run" in capsys.readouterr().err


def test_servers_are_found_by_unique_prefixes(capsys: Captured) -> None:
    """Names can be shortened too. The error for an unknown name lists the known ones."""
    cluster = FakeCluster()
    assert run(cluster, "stop ss-1") is ExitStatus.DONE
    assert cluster.stopped == ["127.0.0.1:6001"]
    assert run(cluster, "stop ss-9") is ExitStatus.FAILED
    assert run(cluster, "stop ss") is ExitStatus.FAILED
    err = capsys.readouterr().err
    assert "there is no server 'ss-9'; known are ss-0, ss-1, ss-2" in err
    assert "'ss' is ambiguous: ss-0, ss-1, ss-2" in err


def test_status_succeeds_while_anyone_answers(capsys: Captured) -> None:
    """It fails only if no server answers, or if the selected one does not."""
    assert run(FakeCluster(silent={"ss-2"}), "status") is ExitStatus.DONE
    assert "did not answer" in capsys.readouterr().out
    assert run(FakeCluster(silent={"ss-2"}), "status ss-2") is ExitStatus.FAILED
    assert capsys.readouterr().err.startswith("line 1: ss-2: ")
    assert run(FakeCluster(silent={"ss-0", "ss-1", "ss-2"}), "status") is ExitStatus.FAILED
    assert capsys.readouterr().out.count("did not answer within 10 s") == 3


def test_silent_servers_are_not_waited_for(capsys: Captured) -> None:
    """The status soon shows which servers are silent.

    The others are asked, and the error names one silent server.
    """
    cluster = FakeCluster(silent={"ss-1"}, values={b"a": (b"1", 3)})
    assert run(cluster, "store") is ExitStatus.DONE
    out = capsys.readouterr().out
    assert out.count("itself, applied up to index") == 2
    assert "ss-1: 127.0.0.1:6001 did not answer" in out
    assert run(cluster, "store ss-1", "stop ss-1") is ExitStatus.FAILED
    assert capsys.readouterr().err.count(": ss-1: no") == 2
    assert not cluster.stopped


def test_a_process_that_ended_is_shown_as_stopped(capsys: Captured) -> None:
    """Under `raftudp up`, the advice is not to check its address and the key."""
    cluster = FakeCluster(silent={"ss-1"})
    processes = FakeProcessManager(ended={"ss-1"})
    lines = ("status", "store", "status ss-1", "store ss-1", "stop ss-1", "log ss-1")
    run(cluster, *lines, processes=processes)
    out, err = capsys.readouterr()
    told = "ss-1 is stopped; 'start ss-1' starts it again"
    assert (out.count(told), err.count(told)) == (2, 4)
    assert "did not answer" not in out + err
    assert "ss-1: ss-1" not in out + err


def test_an_empty_server_has_no_data(capsys: Captured) -> None:
    """The error says that it is empty, in every state of the cluster."""
    cluster = FakeCluster(empty={"ss-1"})
    assert run(cluster, "store") is ExitStatus.DONE
    assert "ss-1 is empty" in capsys.readouterr().out
    assert run(cluster, "store ss-1") is ExitStatus.FAILED
    assert "ss-1 is empty" in capsys.readouterr().err


def test_a_failure_has_the_full_name_of_the_server() -> None:
    """Programs need it, not the prefix that was typed."""
    servers = Servers(FakeCluster(), {"here": "127.0.0.1:6000", "there": "127.0.0.1:6001"})
    assert [servers.full_name(typed) for typed in ("t", "he", "", "x")] == [
        "there",
        "here",
        "",
        "x",
    ]


def test_leader_fails_without_a_leader(capsys: Captured) -> None:
    """The text says what an election needs."""
    assert run(FakeCluster(leader=""), "leader") is ExitStatus.FAILED
    assert "there is no leader" in capsys.readouterr().err
    assert run(FakeCluster(silent=set(ADDRESSES)), "leader") is ExitStatus.FAILED
    assert "no server answered. Start the servers, or check" in capsys.readouterr().err


def test_leader_transfer_waits_for_the_new_leader(
    capsys: Captured, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It is done when the servers report the new leader."""
    monkeypatch.setattr(leader, "POLL_INTERVAL_S", 0)
    assert run(FakeCluster(), "lea tr ss-2", "leader") is ExitStatus.DONE
    assert capsys.readouterr().out == (
        "ss-2 is the leader, in term 2\nss-2 is the leader, at 127.0.0.1:6002, in term 2\n"
    )


def test_leadership_is_not_transferred_to_a_silent_server(capsys: Captured) -> None:
    """The shell knows this before it asks the leader, whose answer would be less exact."""
    cluster = FakeCluster(silent={"ss-2"})
    assert run(cluster, "leader transfer ss-2") is ExitStatus.FAILED
    assert "ss-2 can't become the leader: 127.0.0.1:6002 did not answer" in capsys.readouterr().err
    assert cluster.elected == []


@pytest.mark.parametrize("silent", [set(), set(ADDRESSES)])
def test_a_transfer_that_was_accepted_is_never_not_done(
    capsys: Captured, monkeypatch: pytest.MonkeyPatch, silent: set[str]
) -> None:
    """The new leader does not appear in time, or no server answers any more."""
    monkeypatch.setattr(leader, "TRANSFER_TIMEOUT_S", 0.0)
    cluster = FakeCluster()

    def accept(_name: str) -> None:
        cluster.silent = silent

    monkeypatch.setattr(cluster, "transfer", accept)
    assert run(cluster, "leader transfer ss-2") is ExitStatus.UNKNOWN
    assert "accepted the request" in capsys.readouterr().err


def test_a_stop_that_was_accepted_is_never_not_done(
    capsys: Captured, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The process still runs after the time that `stop` waits; it may end later."""
    processes = FakeProcessManager()
    monkeypatch.setattr(processes, "wait_until_ended", lambda *_: False)
    assert run(FakeCluster(), "stop ss-1", processes=processes) is ExitStatus.UNKNOWN
    assert "still runs" in capsys.readouterr().err


def test_start_and_stop_of_processes_of_up(capsys: Captured) -> None:
    """`stop` waits until the process has ended, and `start` starts it again."""
    processes = FakeProcessManager()
    assert run(FakeCluster(), "stop ss-1", "start ss-1", processes=processes) is ExitStatus.DONE
    assert "'start ss-1' starts it again" in capsys.readouterr().out
    assert processes.started == ["ss-1"]
    assert run(FakeCluster(), "stop ss-1", "stop ss-1", processes=processes) is ExitStatus.FAILED
    assert "ss-1 is stopped; 'start ss-1'" in capsys.readouterr().err


def test_start_says_whether_the_replica_has_data(capsys: Captured) -> None:
    """With a disk it continues as the same instance. Without one it is empty."""
    for has_disks, told in (
        (False, "ss-1 is started, and gets its data from the others"),
        (True, "with the data on its disk"),
    ):
        processes = FakeProcessManager(has_disks=has_disks)
        run(FakeCluster(), "stop ss-1", "start ss-1", processes=processes)
        assert told in capsys.readouterr().out


def test_stop_of_a_process_with_an_unknown_manager(
    capsys: Captured, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A service manager may restart the process. The shell can't know that."""
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
    run(FakeCluster(), "stop ss-1")
    assert "If a service manager runs it, it starts again" in capsys.readouterr().out


def test_stop_on_kubernetes_says_that_the_replica_restarts(
    capsys: Captured, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It does so in the same container, without the pause before a container restarts."""
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "10.96.0.1")
    told = " ".join(printed(capsys, FakeCluster(), "stop ss-1").split())
    assert "ss-1 is stopping. It ends when the others can continue without it, and then" in told


def test_json_is_all_that_is_on_standard_output(capsys: Captured) -> None:
    """One object on one line for every command. The text of errors goes to standard error."""
    run(FakeCluster(), "sub w a 1", "sub", "store ss-0", "?", "leader", "exit", as_json=True)
    out, err = capsys.readouterr()
    objects = [json.loads(line) for line in out.splitlines()]
    assert objects[0]["outcome"] == "done"
    assert objects[1]["error"].startswith("'submit' is incomplete")
    assert err.startswith("line 2: 'submit' is incomplete")
    assert objects[-1] == {"name": "ss-0", "address": "127.0.0.1:6000", "term": 2}


def test_watch_prints_contents_and_changes_until_ctrl_c(capsys: Captured) -> None:
    """Ctrl-C is the normal end: no error, and exit status 0."""
    status = run(FakeCluster(), "put a 1", "put b 2", "watch")
    out, err = capsys.readouterr()
    assert out.splitlines()[2:] == [
        "a = 1  (revision 5)",
        "b = 2  (revision 6)",
        "new is deleted  (revision 6)",
    ]
    assert err == "keys at revision 6\n"
    assert status is ExitStatus.DONE


def test_watch_ends_after_count_lines(capsys: Captured) -> None:
    """Then the next command runs. With --json, each line has the same fields."""
    status = run(FakeCluster(), "put a 1", "watch a --count 2", "get a", as_json=True)
    lines = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    numbers = {"create_revision": 5, "version": 1, "lease": None}
    assert lines[1:3] == [
        {"key": "a", "value": "1", "revision": 5, "more": False, **numbers},
        {"key": "anew", "value": None, "revision": 5, "more": False, **dict.fromkeys(numbers)},
    ]
    assert lines[3]["operation"] == "read"
    assert status is ExitStatus.DONE


def test_watch_refuses_a_count_that_is_no_number(capsys: Captured) -> None:
    """No watch begins, and the error says what is valid."""
    assert run(FakeCluster(), "watch --count 0", "watch --count x") is ExitStatus.WRONG_USAGE
    assert "an integer of at least 1, not 'x'" in capsys.readouterr().err


def test_a_failed_watch_has_the_same_fields(capsys: Captured) -> None:
    """Unknown values are null."""
    failed = FakeCluster(failure=NoAnswer("nobody leads", "no-leader"))
    assert run(failed, "watch a", as_json=True) is ExitStatus.FAILED
    assert json.loads(capsys.readouterr().out) == {
        **dict.fromkeys(
            ("key", "value", "revision", "more", "create_revision", "version", "lease")
        ),
        "error": "nobody leads",
    }


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("ls --keys --count", "give only one of --keys, --values, --count and --details"),
        ("export --format yaml", "not 'yaml'"),
        ("import f --encoding klingon", "--encoding: 'klingon' is unknown"),
        ("submit x?", "nothing here begins with 'x'"),
        ("nonsense | head", "'nonsense' is unknown"),
    ],
)
def test_wrong_usage_is_explained(capsys: Captured, line: str, error: str) -> None:
    """Nothing is asked of the cluster."""
    assert run(FakeCluster(failure=AssertionError()), line) is ExitStatus.WRONG_USAGE
    assert error in capsys.readouterr().err


def test_a_lack_of_memory_is_not_called_a_bug(capsys: Captured) -> None:
    """A write may have been sent before."""
    assert run(FakeCluster(failure=MemoryError()), "put a 1") is ExitStatus.UNKNOWN
    assert "too little memory. Check `ulimit -v`" in capsys.readouterr().err


def test_a_transfer_to_the_leader_changes_nothing(capsys: Captured) -> None:
    """So a script can repeat it."""
    cluster = FakeCluster()
    assert run(cluster, "leader transfer ss-0") is ExitStatus.DONE
    assert capsys.readouterr().out == "ss-0 is the leader already, in term 2\n"
    assert not cluster.elected


def test_help_explains_the_value_of_an_option(capsys: Captured) -> None:
    """And only that: nothing else can follow."""
    assert printed(capsys, FakeCluster(), "export --format ?").startswith("FORMAT ")
