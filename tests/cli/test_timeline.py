"""The commands that write a timeline."""

import gzip
import json
from pathlib import Path

import pytest
from click.testing import CliRunner

from raftudp.cli.main import main
from raftudp.simulation.schedules.scenes import SCENES

LINE = {
    "timestamp": "2026-01-02T03:04:05.000006Z",
    "level": "info",
    "event": "become_leader",
    "server": "ss-0",
    "message": "This replica is the leader now.",
    "term": 2,
    "index": 3,
}


def test_logs_of_kubectl_and_other_programs(tmp_path: Path) -> None:
    """Text before the JSON object, damaged lines and lines of other programs do no harm."""
    log = tmp_path / "log"
    output = tmp_path / "run.html"
    others = ["", "{", "[1]", "{}", '{"event": 1, "server": [], "timestamp": 5}', "{" * 9_000]
    others.append(json.dumps(LINE | {"timestamp": "2026-01-02T03:04:06", "term": 1 << 70}))
    lines = [f"[pod/ss-0/raftudp] {json.dumps(LINE)}", *others]
    log.write_bytes("\n".join(lines).encode() + b"\n\xff\xfe\x00")
    done = CliRunner().invoke(main, ["timeline", str(log), "--output", str(output)])
    assert done.exit_code == 0, done.output
    assert done.stderr == (
        f"{log}: 6 of 8 lines left out, because they are no JSON log lines of a replica\n"
        f"2 events: open {output} in a browser\n"
    )
    assert "6 of 8 lines left out" in output.read_text()
    assert "This replica is the leader now." in output.read_text()


def test_a_replica_without_log_lines_is_named(tmp_path: Path) -> None:
    """One log is empty, one is for people, and one was forgotten."""
    logs = [tmp_path / f"ss-{number}.log" for number in range(3)]
    logs[0].write_text(json.dumps(LINE | {"event": "grant_vote", "other": "ss-3"}))
    logs[1].write_text("2026-01-02 [info] started\n")
    logs[2].touch()
    output = tmp_path / "run.html"
    done = CliRunner().invoke(main, ["timeline", *map(str, logs), "--output", str(output)])
    assert done.exit_code == 0
    assert done.stderr.splitlines()[:-1] == [
        f"{logs[1]}: 1 of 1 lines left out, because they are no JSON log lines of a replica",
        f"{logs[2]} is empty",
        "there are no log lines of ss-3: give all logs",
    ]


@pytest.mark.parametrize(
    ("text", "told"),
    [
        ("2026-01-02 [info] started\n", "--log-format json"),
        ("", "is empty"),
        ("{\0}\0", "can't be read: it looks like UTF-16 without a byte-order mark"),
    ],
)
def test_a_file_without_log_lines(tmp_path: Path, text: str, told: str) -> None:
    """The error names the file and says how to get a log that can be read."""
    log = tmp_path / "log"
    log.write_text(text)
    done = CliRunner().invoke(main, ["timeline", str(log), "--output", str(tmp_path / "out")])
    assert done.exit_code == 1
    assert str(log) in done.stderr and told in done.stderr
    assert not (tmp_path / "out").exists()


def test_a_log_is_not_overwritten(tmp_path: Path) -> None:
    """A log that is also given as the output is kept."""
    log = tmp_path / "log"
    log.write_text(json.dumps(LINE))
    done = CliRunner().invoke(main, ["timeline", str(log), "--output", str(log)])
    assert done.exit_code == 2
    assert json.loads(log.read_text()) == LINE


@pytest.mark.parametrize("scene", SCENES)
def test_each_scene(tmp_path: Path, scene: str) -> None:
    """It runs as its text says, and has a page. Without a page, it is printed."""
    output = tmp_path / "run.html"
    done = CliRunner().invoke(main, ["simulate", "--scene", scene, "--timeline", str(output)])
    assert done.exit_code == 0, done.output
    assert output.read_text().startswith("<!doctype html>")
    printed = CliRunner().invoke(main, ["simulate", "--scene", scene])
    assert " -> " in printed.stdout and "2:setup" in printed.stdout
    assert "**" not in printed.stdout and "!!" not in printed.stdout


def test_a_scene_is_wrapped_between_words_only_at_a_terminal(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """A pipe gets each explanation on one line."""
    arguments = ["simulate", "--scene", "lost-datagram"]
    monkeypatch.setenv("COLUMNS", "80")
    piped = CliRunner().invoke(main, arguments).stdout
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    main(arguments, standalone_mode=False)
    wrapped = capsys.readouterr().out
    assert max(map(len, wrapped.splitlines())) <= 80 < max(map(len, piped.splitlines()))
    assert wrapped.split() == piped.split()
    assert {line for line in piped.splitlines() if len(line) <= 80} <= set(wrapped.splitlines())


def test_a_printed_scene() -> None:
    """It has the messages, and the logs with their committed part."""
    printed = CliRunner().invoke(main, ["simulate", "--scene", "figure-8"]).stdout
    lines = [" ".join(line.split()) for line in printed.partition("\n\nA is cut")[0].splitlines()]
    assert "A -> C [x=1] after 4 (lost)" in lines
    assert "B 1:members 2:no-op 2:setup 2:setup | 2:x=1" in lines


@pytest.mark.parametrize(
    ("bug", "sentence"),
    [
        ("vote-reset-within-term", "Election Safety is broken. B and C both lead term 3."),
        ("outdated-log-gets-votes", "Leader Completeness is broken. C leads term 3 without"),
        ("prior-term-commit", "Leader Completeness is broken. E leads term 5 without entry 5"),
        ("consistency-unchecked", "Log Matching is broken."),
        ("commit-beyond-verified", "State Machine Safety is broken."),
    ],
)
def test_a_planted_bug(tmp_path: Path, bug: str, sentence: str) -> None:
    """The command and its page name the property of figure 3."""
    output = tmp_path / "run.html"
    done = CliRunner().invoke(main, ["simulate", "--plant", bug, "--timeline", str(output)])
    assert done.exit_code == 0, done.output
    assert done.stdout.startswith(f"{bug} caught by") and sentence in done.stdout
    assert sentence.partition(".")[0] in output.read_text()


def test_a_seed(tmp_path: Path) -> None:
    """`--seed` is another name of `--replay`. Losses, crashes and commits are on the page."""
    output = tmp_path / "run.html"
    options = ["--seed", "8", "--seconds", "5", "--faults", "loss,amnesia"]
    done = CliRunner().invoke(main, ["simulate", *options, "--timeline", str(output)])
    assert done.exit_code == 0, done.output
    text = output.read_text()
    for kind in ("crash", "commit", "lost", "again", "refusal", "vote", "leader"):
        assert f'"{kind}"' in text.partition('id="data">')[2].partition("</script>")[0]


@pytest.mark.parametrize(
    "options",
    [
        ["--timeline", "run.html"],
        ["--plant", "all", "--timeline", "run.html"],
        ["--scene", "election", "--seed", "1"],
        ["--scene", "election", "--plant", "all"],
    ],
)
def test_options_that_do_not_fit(options: list[str]) -> None:
    """They are refused before anything runs."""
    done = CliRunner().invoke(main, ["simulate", *options])
    assert done.exit_code == 2 and "Error: " in done.stderr


def test_a_compressed_log_that_breaks_off_is_used(tmp_path: Path) -> None:
    """A note says that its end is missing."""
    log = tmp_path / "log.gz"
    log.write_bytes(gzip.compress(f"{json.dumps(LINE)}\n".encode() * 3)[:-4])
    done = CliRunner().invoke(main, ["timeline", str(log), "--output", str(tmp_path / "out")])
    assert done.exit_code == 0 and f"{log}: the end is missing" in done.stderr


@pytest.mark.parametrize(
    ("log", "output", "told"),
    [("missing", "out", "missing can't be read"), ("log", "no/out", "the page can't be written")],
)
def test_a_wrong_file_name(tmp_path: Path, log: str, output: str, told: str) -> None:
    """The error has the reason that the system gave."""
    (tmp_path / "log").write_text(json.dumps(LINE))
    words = ["timeline", str(tmp_path / log), "--output", str(tmp_path / output)]
    done = CliRunner().invoke(main, words)
    assert done.exit_code == 1 and told in done.stderr and "No such file" in done.stderr
