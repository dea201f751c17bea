"""`raftudp simulate`: reports, exit statuses, replays and messages about failures."""

import json
from collections.abc import Iterator
from concurrent.futures.process import BrokenProcessPool
from pathlib import Path
from unittest.mock import Mock

import pytest
from click.testing import CliRunner, Result

from raftudp.cli import simulate as command
from raftudp.cli.simulate import simulate
from raftudp.simulation import runner
from raftudp.simulation.checks.violations import Stuck
from raftudp.simulation.planted_bugs.planting import Missed, planted
from raftudp.simulation.results import RunResult
from raftudp.simulation.schedules.scenes import BUG_SCENES
from raftudp.simulation.settings import FAULTS, Settings
from raftudp.simulation.world import World
from tests.simulation.planted_bugs.all_bugs import find_planted_bug

FIELDS = [
    *("seeds", "servers", "digest", "leaders", "commits", "crashes", "returns"),
    *("messages_lost", "simulated_s", "real_s", "violations"),
]


def run(*arguments: str) -> Result:
    return CliRunner().invoke(simulate, ["--seconds", "2", "--jobs", "1", *arguments])


def test_a_clean_run_reports_what_happened() -> None:
    """The exit status is 0, and the figures show that the run did some work."""
    result = run("--seeds", "2", "--json")
    assert result.exit_code == 0
    report = json.loads(result.stdout)
    assert list(report) == FIELDS
    assert report["seeds"] == 2
    assert report["servers"] == 3
    assert report["leaders"] >= 2
    assert report["commits"] > 0


@pytest.mark.thorough
@pytest.mark.parametrize("servers", ["2", "4"])
def test_clusters_may_have_an_even_number_of_servers(servers: str) -> None:
    """A cluster that is scaled has such a size for a while."""
    result = run("--seeds", "1", "--servers", servers, "--json")
    assert result.exit_code == 0
    assert json.loads(result.stdout)["servers"] == int(servers)


def test_the_report_for_people_names_the_same_things() -> None:
    """Each figure is on a line of its own, and no line is wider than a terminal."""
    result = run("--seeds", "1")
    assert result.exit_code == 0
    for words in (
        "leaders elected",
        "writes committed",
        "crashes",
        "returns",
        "digest",
        "s simulated in",
    ):
        assert words in result.stdout
    assert max(len(line) for line in result.stdout.splitlines()) <= 80


def test_a_violation_is_reported_with_its_events_and_a_replay_command() -> None:
    """The exit status is 1.

    The output has the seed, the check, the last events, and the command for a replay.
    """
    plant = find_planted_bug("half-is-a-quorum")
    assert plant is not None
    with planted(plant):
        result = run("--seeds", "1", "--servers", "5")
    assert result.exit_code == 1
    assert "seed 0: violation: " in result.stderr
    assert ": AppendEntries term " in result.stderr, "encrypted messages must be readable too"
    assert "b'" not in result.stderr
    assert "raftudp simulate --replay 0 --servers 5 --seconds 2 --trace run.txt" in result.stderr


def test_the_command_for_a_replay_omits_default_settings() -> None:
    assert command.replay_command(Settings(), 7) == "raftudp simulate --replay 7"


def test_exit_statuses_tell_a_stuck_run_from_a_crash_of_the_program(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A stuck run gives 2 and a crash gives 3. A violation has priority over both."""

    def stuck(_: World) -> None:
        raise Stuck("there is no leader")

    def crash(_: World) -> None:
        raise RuntimeError("broken")

    monkeypatch.setattr(runner.World, "run", stuck)
    assert run("--seeds", "1").exit_code == 2
    monkeypatch.setattr(runner.World, "run", crash)
    assert run("--seeds", "1").exit_code == 3
    assert runner.describe(AssertionError("x")).failure is runner.RunFailure.VIOLATION


def test_an_interruption_is_no_violation(monkeypatch: pytest.MonkeyPatch) -> None:
    """The results so far are reported. The status is that of Ctrl-C, unless a failure was found."""
    run_world = World.run

    def interrupted(world: World) -> RunResult:
        if world.seed == 1:
            raise KeyboardInterrupt
        return run_world(world)

    monkeypatch.setattr(runner.World, "run", interrupted)
    result = run("--seeds", "3", "--json")
    assert result.exit_code == 130
    assert "interrupted after 1 of 3 seeds" in result.stderr
    assert json.loads(result.stdout)["seeds"] == 1
    assert run("--replay", "1").exit_code == 130

    monkeypatch.setattr(command, "run_planted_bug", Mock(side_effect=KeyboardInterrupt))
    assert run("--plant", "all").exit_code == 130


def test_a_process_that_is_killed_is_no_violation(monkeypatch: pytest.MonkeyPatch) -> None:
    """The kernel ends processes when memory is short. The message says what to do."""

    def broken(*_: object) -> Iterator[RunResult]:
        raise BrokenProcessPool("killed")
        yield

    monkeypatch.setattr(command, "run_seeds", broken)
    result = run("--seeds", "3")
    assert result.exit_code == 3
    assert "Use fewer --jobs" in result.stderr


@pytest.mark.thorough
def test_a_replay_writes_the_whole_run(tmp_path: Path) -> None:
    """The trace has every event since the cluster was created, one on each line."""
    trace = tmp_path / "run.txt"
    result = run("--replay", "1", "--trace", str(trace), "--json")
    assert result.exit_code == 0
    lines = trace.read_text().splitlines()
    assert len(lines) > 500
    assert any("** Bind" in line for line in lines)
    assert any("AppendEntriesResponse" in line for line in lines)
    assert json.loads(result.stdout)["seeds"] == 1


@pytest.mark.thorough
def test_faults_are_chosen_by_name() -> None:
    """Without faults no message is lost. For an unknown fault, the error lists the known ones."""
    clean = json.loads(run("--seeds", "3", "--faults", "none", "--json").stdout)
    assert clean["messages_lost"] == 0
    assert clean["crashes"] == 0
    lossy = json.loads(run("--seeds", "3", "--faults", "loss,amnesia", "--json").stdout)
    assert lossy["messages_lost"] > 0
    unknown = run("--faults", "rain")
    assert unknown.exit_code == 2
    assert all(fault in unknown.stderr.replace("\n", " ") for fault in FAULTS)


def test_wrong_usage_says_what_to_do() -> None:
    """The exit status is 2, and the message says what to do."""
    assert run("--servers", "8").exit_code == 2
    assert "--replay" in run("--trace", "x").stderr
    assert run("--replay", "1", "--plant", "all").exit_code == 2
    assert "can't be used together" in run("--machine", "a:B", "--plant", "all").stderr
    unknown = run("--plant", "no-such-bug")
    assert unknown.exit_code == 2
    assert "prior-term-commit" in unknown.stderr


def test_a_planted_bug_is_caught_and_named() -> None:
    """The output names the check, the seed and the number of seeds.

    See raftudp/simulation/README.md.
    """
    result = run("--plant", "prior-term-commit")
    assert result.exit_code == 0
    assert result.stdout == "prior-term-commit caught by commitment at seed 0 after 1 seeds\n"


def test_all_means_the_bugs_that_have_a_scene() -> None:
    result = run("--plant", "all", "--json")

    assert result.exit_code == 0
    assert [json.loads(line)["plant"] for line in result.stdout.splitlines()] == list(BUG_SCENES)


def test_a_planted_bug_in_json() -> None:
    """The line has the same facts."""
    report = json.loads(run("--plant", "prior-term-commit", "--json").stdout)
    assert (
        list(report) == ["plant", "caught", "check", "seed", "seeds"] and report["caught"] is True
    )


def test_a_missed_bug_is_a_failure(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """No page is written for it."""
    missed = Missed(1, ())
    page = tmp_path / "page.html"
    monkeypatch.setattr(command, "run_planted_bug", lambda *_: missed)
    for options in ((), ("--timeline", str(page))):
        result = run("--plant", "prior-term-commit", *options)
        assert (result.exit_code, result.stdout) == (1, "prior-term-commit MISSED\n")
    assert not page.exists()
    report = json.loads(run("--plant", "prior-term-commit", "--json").stdout)
    assert report == {"plant": "prior-term-commit", "caught": False}


@pytest.mark.thorough
def test_options_come_from_the_environment_too(tmp_path: Path) -> None:
    """The command line has priority. RAFTUDP_SERVERS is ignored if it is a list of addresses. A
    user's test may run the command, because it uses no cluster.
    """
    settings = {"RAFTUDP_SEEDS": "2", "RAFTUDP_SERVERS": "1", "RAFTUDP_JSON": "1"}
    settings["RAFTUDP_PYTEST_SERVERS"] = str(tmp_path)
    shown = CliRunner(env=settings).invoke(simulate, ["--seconds", "1", "--seeds", "1"])
    assert [json.loads(shown.stdout)[name] for name in ("seeds", "servers")] == [1, 1]
    settings["RAFTUDP_SERVERS"] = "127.0.0.1:6000,127.0.0.1:6001"
    shown = CliRunner(env=settings).invoke(simulate, ["--seconds", "1"])
    assert [json.loads(shown.stdout)[name] for name in ("seeds", "servers")] == [2, 3]


@pytest.mark.thorough
def test_a_trace_that_cannot_be_written_is_told(tmp_path: Path) -> None:
    """The error is one line after the report, and its exit status is not that of a violation."""
    shown = run("--replay", "1", "--trace", str(tmp_path / "nowhere" / "trace"))
    assert shown.exit_code == 3
    assert "violations" in shown.stdout
    assert shown.stderr.startswith("Error: the trace can't be written to ")
    assert shown.stderr.count("\n") == 1
