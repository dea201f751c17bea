"""The command `why`."""

import json

import pytest

from raftudp import Client
from raftudp.client.session.roster import Roster
from raftudp.diagnosis.advice import QUORUM_LOST
from raftudp.diagnosis.certificate_reports import CertificateReport
from raftudp.diagnosis.failed_request import Condition
from raftudp.diagnosis.places import Places, Prompt
from raftudp.errors import (
    ClientError,
    NoAnswer,
    NotDone,
    OutcomeUnknown,
    with_reason,
    without_advice,
)
from raftudp.limits import CERTIFICATE_REPORT_PREFIX
from raftudp.operations.local.process_failure import ProcessFailure
from raftudp_shell.printing.command_results import ExitStatus
from raftudp_shell.running.commands.why import reason_to_wait
from tests.diagnosis.situation import Situation
from tests.in_memory_blocking_client import connect
from tests.in_memory_cluster import InMemoryCluster
from tests.shell.clusters import quorum_lost, three_replicas, with_keys, without_leader
from tests.shell.fake_processes import FakeProcessManager
from tests.shell.running import Captured, context_for, failing, run

UP = Places(prompt=Prompt.SHELL_OF_UP)


def test_for_people(capsys: Captured) -> None:
    """A sentence, a line for each server, and the command on a line of its own."""
    places = Places("/dir/marker", "/dir/key")
    assert run(InMemoryCluster(3), "why", places=places) is ExitStatus.DONE
    cause, *servers, following, command = capsys.readouterr().out.splitlines()
    assert cause.startswith("No cluster was created yet. ss-0, ss-1 and ss-2 have no data")
    assert servers == ["  ss-0: is empty", "  ss-1: is empty", "  ss-2: is empty"]
    assert following == "Next, run:" and command.startswith("raftudp init --servers ss-0=")


def test_check_fails_for_each_problem() -> None:
    """For a script that watches the cluster."""
    cluster = three_replicas()
    assert run(cluster, "why --check") is ExitStatus.DONE
    report = CertificateReport("2020-01-01T00:00:00Z", True, False, "CN=a", "/a", "host:1")
    with_keys({CERTIFICATE_REPORT_PREFIX + b"a": report.encode()}, cluster)
    assert run(cluster, "why --check") is ExitStatus.FAILED


def test_status_does_not_advise_to_start_a_server_that_others_hear(capsys: Captured) -> None:
    run(Situation("leader data silent,heard_us=9"), "status")
    assert "ss-2: does not answer this client at 127.0.0.1:6002, but" in capsys.readouterr().out


def test_for_programs(idle: Client, capsys: Captured) -> None:
    """One object, which `client.explain()` has too."""
    run(idle, "why", as_json=True)
    (line,) = capsys.readouterr().out.splitlines()
    answer = json.loads(line)
    assert answer.keys() == {"cause", "text", "servers", "command"}
    assert (answer["cause"], answer["command"]) == ("none", None)
    assert answer["servers"][1].keys() == {"name", "address", "text"}


def test_a_command_for_another_terminal(capsys: Captured) -> None:
    """Only the shell of `raftudp up` has it too."""
    places = Places(prompt=Prompt.SHELL, programs="/my env/bin")
    run(InMemoryCluster(3), "why", places=places)
    assert "Next, run in another terminal (keep this shell open):\n" in capsys.readouterr().out
    run(InMemoryCluster(3), "why", places=UP)
    assert capsys.readouterr().out.endswith("Next, run:\ninit\n")


def test_the_reason_of_a_waiting_command(idle: Client) -> None:
    """It is shown only if the cluster is the cause. A closed client is no error."""
    assert reason_to_wait(context_for(idle)) is None
    with connect(quorum_lost()) as client:
        assert reason_to_wait(context_for(client)) == QUORUM_LOST.problem
    assert reason_to_wait(context_for(client)) is None


NO_MACHINE = ProcessFailure(2, "this replica has no state machine. Start it with --machine")


def error_for(condition: Condition = Condition.SILENT) -> NoAnswer:
    """The error of a client whose only server is in this condition."""
    roster = Roster(("a:1",))
    roster.servers["a:1"].condition = condition
    roster.servers["a:1"].answered_us = 0
    return roster.explain(0)


@pytest.mark.parametrize(
    "condition", [Condition.OTHER_CLUSTER, Condition.QUORUM_LOST, Condition.TOTAL_LOSS]
)
def test_an_error_has_advice_for_its_reader(
    idle: Client, capsys: Captured, condition: Condition
) -> None:
    """The shell shows no Python code, and at its prompt no command for a terminal."""
    error = with_reason(NotDone("not done: "), error_for(condition))
    with failing(error, "put"):
        run(idle, "put a 1")
    assert capsys.readouterr().err.endswith(("What to do: check the addresses.\n", " -c status\n"))
    with failing(error, "put"):
        run(idle, "put a 1", places=Places(prompt=Prompt.SHELL))
    told = f"{without_advice(error)}. Type 'status' to see what to do\n"
    assert capsys.readouterr().err.endswith(told) and "raftudp" not in told


@pytest.mark.parametrize(
    ("line", "error", "told"),
    [
        ("get a", error_for(), ""),
        ("put a 1", with_reason(NotDone("not done: "), error_for()), "not done: "),
        ("put a 1", with_reason(OutcomeUnknown("unknown: ", "1"), error_for()), "unknown: "),
    ],
)
def test_a_failed_command_has_the_advice_of_status(
    capsys: Captured, line: str, error: ClientError, told: str
) -> None:
    """The shell knows which data ended with its processes. The client only knows who is silent."""
    silent = {"ss-1", "ss-2"}
    cluster = without_leader(three_replicas(stopped=silent))
    for has_disks, advice in ((False, "\nrecover ss-0\n"), (True, "\nstart ss-1 ss-2\n")):
        processes = FakeProcessManager(ended=silent, has_disks=has_disks)
        with failing(error, "get", "put"):
            run(cluster, line, processes=processes, places=UP)
        err = capsys.readouterr().err
        problem = "No majority, " if has_disks else QUORUM_LOST.problem
        assert err.startswith(f"line 1: {told}{problem}") and err.endswith(advice)


def test_a_process_that_can_not_run_is_the_cause(capsys: Captured) -> None:
    """Starting it again would not help, so this is not advised."""
    cluster = without_leader(three_replicas(stopped={"ss-0", "ss-1"}))
    processes = FakeProcessManager(
        ended={"ss-0", "ss-1"}, has_disks=True, failures={"ss-1": NO_MACHINE}
    )
    run(cluster, "why", "status", "status ss-1", processes=processes)
    out, err = (" ".join(text.split()) for text in capsys.readouterr())
    assert out.startswith(f"ss-1 {NO_MACHINE.text}. ss-1 can't run with the present settings")
    assert (out.count(NO_MACHINE.text), err.count(NO_MACHINE.text)) == (4, 1)
    assert out.count("exit, and run `raftudp up` with other options.") == 2
    assert "start ss-1" not in out
    with connect(cluster) as client:
        told = reason_to_wait(context_for(client, processes))
    assert told == f"ss-1 {NO_MACHINE.text}."


def test_a_process_that_failed_once(capsys: Captured) -> None:
    """It is started again, and the reason is still shown."""
    full = ProcessFailure(1, "the disk is full")
    processes = FakeProcessManager(ended={"ss-1"}, has_disks=True, failures={"ss-1": full})
    run(three_replicas(stopped={"ss-1"}), "status", "why", "start ss-1", processes=processes)
    out, err = capsys.readouterr()
    told = "ss-1 ended with exit status 1: the disk is full"
    assert f"{told}; 'start ss-1' starts it again" in out
    assert f"{told}.\n" in out
    assert "Next, run:\nstart ss-1\n" in out
    assert "ss-1 had failed before: it ended with exit status 1: the disk is full" in err


def test_a_process_that_fails_again(capsys: Captured) -> None:
    """The shell does not say that it was started."""

    class Failing(FakeProcessManager):
        def start(self, name: str) -> None:
            self.started.append(name)

    processes = Failing(ended={"ss-1"}, has_disks=True, failures={"ss-1": NO_MACHINE})
    assert (
        run(three_replicas(stopped={"ss-1"}), "start ss-1", processes=processes)
        is ExitStatus.FAILED
    )
    out, err = capsys.readouterr()
    assert f"ss-1 was started, and {NO_MACHINE.text}" in err
    assert "is started" not in out
