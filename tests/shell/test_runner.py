"""Running lines: the two outputs and the exit status."""

import io
import json
import os
import signal
from collections.abc import Callable, Iterator
from typing import Any
from unittest import mock

import pytest

from raftudp import Client
from raftudp.errors import InvalidRequest, NoAnswer, NotDone, OutcomeUnknown
from raftudp_shell.printing.command_results import ExitStatus, LongResult
from raftudp_shell.printing.output import Output
from raftudp_shell.running.commands import leader
from raftudp_shell.running.servers import Servers
from raftudp_shell.running.signals import Ended
from raftudp_shell.shell import Shell
from tests.in_memory_blocking_client import connect, stop, stopped
from tests.in_memory_cluster import one_replica
from tests.shell.clusters import ADDRESSES, status_of, three_replicas, values_of, without_leader
from tests.shell.fake_processes import FakeProcessManager
from tests.shell.running import Captured, context_for, failing, printed, run


def test_a_session_from_a_pipe(client: Client, capsys: Captured) -> None:
    """Results go to standard output, and standard error stays empty."""
    status = run(client, "submit write a 1", "submit read a", "", "# a comment", "sub r b")
    out, err = capsys.readouterr()
    assert out == "done: a = 1  (revision 6)\na = 1  (revision 6)\nb is absent\n"
    assert err == ""
    assert status is ExitStatus.DONE


def test_a_command_after_exit_is_not_run() -> None:
    """`exit` ends the run."""
    cluster = one_replica()
    assert run(cluster, "exit", "submit write a 1") is ExitStatus.DONE
    assert not values_of(cluster)


def test_an_error_names_its_line(client: Client, capsys: Captured) -> None:
    """Errors go to standard error with the number of the line. The lines after it are run."""
    status = run(client, "submit write a 1", "sub", "submit read a")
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
    idle: Client, capsys: Captured, failure: BaseException, line: str, status: ExitStatus, text: str
) -> None:
    """The error has one line, and the exit status tells whether the outcome is known."""
    with failing(failure, "get", "put"):
        assert run(idle, line) is status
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
    idle: Client, capsys: Captured, line: str, command: str
) -> None:
    """The command can be copied: it has the key only, in quotes if necessary."""
    calls = ("get", "put", "transact", "read_page", "add_member")
    with failing(KeyboardInterrupt(), *calls):
        assert run(idle, line) is ExitStatus.UNKNOWN
    assert capsys.readouterr().err.endswith(f"To check, run: {command}\n")


def test_the_highest_status_counts() -> None:
    """An unknown outcome counts more than wrong usage, and wrong usage more than a failure, in
    any order.
    """
    cluster = one_replica()
    assert run(cluster, "submit compare a 1 2", "submit read a") is ExitStatus.FAILED
    assert run(cluster, "nonsense", "submit compare a 1 2") is ExitStatus.WRONG_USAGE
    with failing(OutcomeUnknown("timed out", "7"), "put"):
        assert run(cluster, "submit write a 1", "nonsense") is ExitStatus.UNKNOWN


def test_ctrl_c_ends_a_script() -> None:
    """The commands after the interrupted one are not run."""
    cluster = three_replicas()
    with failing(KeyboardInterrupt(), "get"):
        assert run(cluster, "submit read a", "leader transfer ss-1") is ExitStatus.FAILED
    assert cluster.leader().name == "ss-0"


@pytest.mark.parametrize("interruption", [KeyboardInterrupt, Ended])
@pytest.mark.parametrize("is_typed", [True, False])
def test_an_interruption_between_two_lines_fails_only_a_script(
    idle: Client, capsys: Captured, interruption: type[BaseException], is_typed: bool
) -> None:
    def lines() -> Iterator[str]:
        yield "servers"
        raise interruption

    shell = Shell.with_context(context_for(idle), Output())
    shell.run_all(lines(), "line", is_typed=is_typed)
    expected = (0, "") if is_typed else (1, "interrupted: nothing was run from line 2 on\n")
    assert (shell.exit_status, capsys.readouterr().err) == expected


class Interrupted(tuple[str, ...]):
    """Commands, with Ctrl-C after the first."""

    def __iter__(self) -> Iterator[str]:
        yield self[0]
        raise KeyboardInterrupt


@pytest.mark.parametrize(("is_file", "status"), [(True, 1), (False, 0)])
def test_a_signal_is_a_normal_end_of_up_only_at_a_pipe(
    idle: Client, is_file: bool, status: int
) -> None:
    shell = Shell.with_context(context_for(idle, processes=FakeProcessManager()), Output())
    reader, writer = os.pipe()
    with os.fdopen(reader) as pipe, os.fdopen(writer, "w"):
        shell.stdin = io.StringIO() if is_file else pipe
        shell.run_all(Interrupted(["servers"]), "line")
    assert shell.exit_status == status


def test_commands_that_were_never_run_are_no_success(
    idle: Client, capsys: Captured, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Those after the interrupted one, and one that was still being read."""
    # Another test in this process may have left its own handler.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    shell = Shell.with_context(context_for(idle), Output())
    shell.run_all(Interrupted(["servers", "submit write a 1"]), "command")
    assert shell.exit_status is ExitStatus.FAILED
    assert "nothing was run from command 2 on" in capsys.readouterr().err
    shell = Shell.with_context(context_for(idle), Output())
    monkeypatch.setattr(
        "raftudp_shell.running.line_runner.parse", lambda *_: signal.raise_signal(signal.SIGINT)
    )
    shell.run_all(iter(["submit write a 1", "servers"]), "line")
    assert shell.exit_status is ExitStatus.FAILED
    assert "line 1: interrupted before it was run" in capsys.readouterr().err


def test_servers_are_found_by_unique_prefixes(capsys: Captured) -> None:
    """Names can be shortened too. The error for an unknown name lists the known ones."""
    cluster = three_replicas()
    assert run(cluster, "stop ss-1") is ExitStatus.DONE
    assert stopped(cluster) == {"ss-1"}
    assert run(cluster, "stop ss-9") is ExitStatus.FAILED
    assert run(cluster, "stop ss") is ExitStatus.FAILED
    err = capsys.readouterr().err
    assert "there is no server 'ss-9'; known are ss-0, ss-1, ss-2" in err
    assert "'ss' is ambiguous: ss-0, ss-1, ss-2" in err


def test_status_succeeds_while_anyone_answers(capsys: Captured) -> None:
    """It fails only if no server answers, or if the selected one does not."""
    assert run(three_replicas(stopped={"ss-2"}), "status") is ExitStatus.DONE
    assert "did not answer" in capsys.readouterr().out
    assert run(three_replicas(stopped={"ss-2"}), "status ss-2") is ExitStatus.FAILED
    assert capsys.readouterr().err.startswith("line 1: ss-2: ")
    assert run(three_replicas(stopped={"ss-0", "ss-1", "ss-2"}), "status") is ExitStatus.FAILED
    assert capsys.readouterr().out.count("did not answer") == 3


def test_silent_servers_are_not_waited_for(capsys: Captured) -> None:
    """The status soon shows which servers are silent.

    The others are asked, and the error names one silent server.
    """
    cluster = three_replicas(stopped={"ss-1"})
    assert run(cluster, "store") is ExitStatus.DONE
    out = capsys.readouterr().out
    assert out.count("itself, applied up to index") == 2
    assert "ss-1: 127.0.0.1:6001 did not answer" in out
    assert run(cluster, "store ss-1", "stop ss-1") is ExitStatus.FAILED
    assert capsys.readouterr().err.count(": ss-1: 127.0.0.1:6001 did not answer") == 2


def test_a_process_that_ended_is_shown_as_stopped(capsys: Captured) -> None:
    """Under `raftudp up`, the advice is not to check its address and the key."""
    cluster = three_replicas(stopped={"ss-1"})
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
    cluster = three_replicas(emptied={"ss-1"})
    assert run(cluster, "store") is ExitStatus.DONE
    assert "ss-1 is empty" in capsys.readouterr().out
    assert run(cluster, "store ss-1") is ExitStatus.FAILED
    assert "ss-1 is empty" in capsys.readouterr().err


def test_a_failure_has_the_full_name_of_the_server(idle: Client) -> None:
    """Programs need it, not the prefix that was typed."""
    servers = Servers(idle, {"here": "127.0.0.1:6000", "there": "127.0.0.1:6001"})
    assert [servers.full_name(typed) for typed in ("t", "he", "", "x")] == [
        "there",
        "here",
        "",
        "x",
    ]


def test_leader_fails_without_a_leader(capsys: Captured) -> None:
    """The text says what an election needs."""
    assert run(without_leader(three_replicas()), "leader") is ExitStatus.FAILED
    assert "there is no leader" in capsys.readouterr().err
    assert run(three_replicas(stopped=set(ADDRESSES)), "leader") is ExitStatus.FAILED
    assert (
        "no server answered, and no key was given. Start the servers, or check"
        in capsys.readouterr().err
    )


def test_leader_transfer_waits_for_the_new_leader(
    capsys: Captured, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It is done when the servers report the new leader."""
    monkeypatch.setattr(leader, "POLL_INTERVAL_S", 0)
    cluster = three_replicas()
    before = status_of(cluster)
    with connect(cluster) as client:
        late = [before] * 3  # also after the request
        monkeypatch.setattr(client, "status", lambda: late.pop() if late else status_of(cluster))
        assert run(client, "lea tr ss-2", "leader") is ExitStatus.DONE
    assert capsys.readouterr().out == (
        "ss-2 is the leader, in term 3\nss-2 is the leader, at 127.0.0.1:6002, in term 3\n"
    )


def test_leadership_is_not_transferred_to_a_silent_server(capsys: Captured) -> None:
    """The shell knows this before it asks the leader, whose answer would be less exact."""
    cluster = three_replicas(stopped={"ss-2"})
    assert run(cluster, "leader transfer ss-2") is ExitStatus.FAILED
    assert "ss-2 can't become the leader: 127.0.0.1:6002 did not answer" in capsys.readouterr().err
    assert cluster.leader().name == "ss-0"


@pytest.mark.parametrize("silent", [set(), set(ADDRESSES)])
def test_a_transfer_that_was_accepted_is_never_not_done(
    capsys: Captured, monkeypatch: pytest.MonkeyPatch, silent: set[str]
) -> None:
    """The new leader does not appear in time, or no server answers any more."""
    monkeypatch.setattr(leader, "TRANSFER_TIMEOUT_S", 0.0)
    cluster = three_replicas()

    monkeypatch.setattr(Client, "transfer", lambda *_: stop(cluster, *silent))
    assert run(cluster, "leader transfer ss-2") is ExitStatus.UNKNOWN
    assert "accepted the request" in capsys.readouterr().err


def test_a_stop_that_was_accepted_is_never_not_done(
    capsys: Captured, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The process still runs after the time that `stop` waits; it may end later."""
    processes = FakeProcessManager()
    monkeypatch.setattr(processes, "wait_until_ended", lambda *_: False)
    assert run(three_replicas(), "stop ss-1", processes=processes) is ExitStatus.UNKNOWN
    assert "still runs" in capsys.readouterr().err


def test_start_and_stop_of_processes_of_up(capsys: Captured) -> None:
    """`stop` waits until the process has ended, and `start` starts it again."""
    processes = FakeProcessManager()
    assert run(three_replicas(), "stop ss-1", "start ss-1", processes=processes) is ExitStatus.DONE
    assert "'start ss-1' starts it again" in capsys.readouterr().out
    assert processes.started == ["ss-1"]
    assert run(three_replicas(), "stop ss-1", "stop ss-1", processes=processes) is ExitStatus.FAILED
    assert "ss-1 is stopped; 'start ss-1'" in capsys.readouterr().err


def test_start_says_whether_the_replica_has_data(capsys: Captured) -> None:
    """With a disk it continues as the same instance. Without one it is empty."""
    for has_disks, told in (
        (False, "ss-1 is started, and gets its data from the others"),
        (True, "with the data on its disk"),
    ):
        processes = FakeProcessManager(has_disks=has_disks)
        run(three_replicas(), "stop ss-1", "start ss-1", processes=processes)
        assert told in capsys.readouterr().out


def test_stop_of_a_process_with_an_unknown_manager(
    capsys: Captured, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A service manager may restart the process. The shell can't know that."""
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
    run(three_replicas(), "stop ss-1")
    assert "If a service manager runs it, it starts again" in capsys.readouterr().out


def test_stop_on_kubernetes_says_that_the_replica_restarts(
    capsys: Captured, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It does so in the same container, without the pause before a container restarts."""
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "10.96.0.1")
    told = " ".join(printed(capsys, three_replicas(), "stop ss-1").split())
    assert "ss-1 is stopping. It ends when the others can continue without it, and then" in told


def test_json_is_all_that_is_on_standard_output(client: Client, capsys: Captured) -> None:
    """One object on one line for every command. The text of errors goes to standard error."""
    run(client, "sub w a 1", "sub", "store ss-0", "?", "leader", "exit", as_json=True)
    out, err = capsys.readouterr()
    objects = [json.loads(line) for line in out.splitlines()]
    assert objects[0]["outcome"] == "done"
    assert objects[1]["error"].startswith("'submit' is incomplete")
    assert err.startswith("line 2: 'submit' is incomplete")
    assert objects[-1] == {"name": "ss-0", "address": "127.0.0.1:6000", "term": 2}


def after_each_watched(monkeypatch: pytest.MonkeyPatch, *actions: Callable[[], object]) -> None:
    """Run the next action each time that `watch` has shown its keys or a change."""
    show = Output.show
    left = list(actions)

    def show_and_act(output: Output, result: object, **options: Any) -> None:
        show(output, result, **options)
        if isinstance(result, LongResult) and left:
            left.pop(0)()

    monkeypatch.setattr(Output, "show", show_and_act)


def test_watch_prints_contents_and_changes_until_ctrl_c(
    client: Client, capsys: Captured, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Ctrl-C is the normal end: no error, and exit status 0."""
    ctrl_c = mock.Mock(side_effect=KeyboardInterrupt)
    after_each_watched(monkeypatch, lambda: client.delete("a"), ctrl_c)
    status = run(client, "put a 1", "put b 2", "watch")
    out, err = capsys.readouterr()
    assert out.splitlines()[2:] == [
        "a = 1  (revision 6)",
        "b = 2  (revision 7)",
        "a is deleted  (revision 8)",
    ]
    assert err == "keys at revision 7\n"
    assert status is ExitStatus.DONE


def test_watch_ends_after_count_lines(
    client: Client, capsys: Captured, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Then the next command runs. With --json, each line has the same fields."""
    after_each_watched(monkeypatch, lambda: client.delete("a"))
    status = run(client, "put a 1", "watch a --count 2", "get a", as_json=True)
    lines = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    numbers = {"create_revision": 6, "version": 1, "lease": None}
    assert lines[1:3] == [
        {"key": "a", "value": "1", "revision": 6, "more": False, **numbers},
        {"key": "a", "value": None, "revision": 7, "more": False, **dict.fromkeys(numbers)},
    ]
    assert lines[3]["operation"] == "read"
    assert status is ExitStatus.DONE


def test_watch_refuses_a_count_that_is_no_number(idle: Client, capsys: Captured) -> None:
    """No watch begins, and the error says what is valid."""
    assert run(idle, "watch --count 0", "watch --count x") is ExitStatus.WRONG_USAGE
    assert "an integer of at least 1, not 'x'" in capsys.readouterr().err


def test_a_failed_watch_has_the_same_fields(idle: Client, capsys: Captured) -> None:
    """Unknown values are null."""
    with failing(NoAnswer("nobody leads", "no-leader"), "watch"):
        assert run(idle, "watch a", as_json=True) is ExitStatus.FAILED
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
def test_wrong_usage_is_explained(idle: Client, capsys: Captured, line: str, error: str) -> None:
    """Nothing is asked of the cluster."""
    with failing(AssertionError(), "read_page", "list_names"):
        assert run(idle, line) is ExitStatus.WRONG_USAGE
    assert error in capsys.readouterr().err


def test_a_lack_of_memory_is_not_called_a_bug(idle: Client, capsys: Captured) -> None:
    """A write may have been sent before."""
    with failing(MemoryError(), "put"):
        assert run(idle, "put a 1") is ExitStatus.UNKNOWN
    assert "too little memory. Check `ulimit -v`" in capsys.readouterr().err


def test_a_transfer_to_the_leader_changes_nothing(idle: Client, capsys: Captured) -> None:
    """So a script can repeat it."""
    with failing(AssertionError(), "transfer"):
        assert run(idle, "leader transfer ss-0") is ExitStatus.DONE
    assert capsys.readouterr().out == "ss-0 is the leader already, in term 2\n"


def test_help_explains_the_value_of_an_option(idle: Client, capsys: Captured) -> None:
    """And only that: nothing else can follow."""
    assert printed(capsys, idle, "export --format ?").startswith("FORMAT ")
