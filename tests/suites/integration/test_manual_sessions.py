"""The manual's sessions at the prompt `raftudp>`, typed at a terminal."""

import json
import re
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from tests.suites.integration.emulator import PROMPT, Emulator
from tests.suites.integration.replicas import ROOT, until_timeout
from tests.suites.integration.up_process import command, environment
from tests.suites.integration.user_shell import Ports, UserShell, missing_lines
from tests.suites.manual import CodeBlock, block, blocks

pytestmark = pytest.mark.timeout(300)
READS = ("status", "store", "get")
"""A test types faster than a replica catches up, so it repeats these."""


def without_roles(text: str) -> str:
    """Any replica can be the leader. A row of `status` keeps its name and its state."""
    return re.sub(r"(leader|follower) [-\d ]+ ss-\d +(\S+).*", r"\2", text)


def without_names(text: str) -> str:
    """For a session that stops whichever replica leads."""
    return re.sub(r"ss-\d", "NAME", without_roles(text))


def events_in(log: str) -> set[tuple[str, ...]]:
    """For each line of JSON: its event, followed by the names of its fields."""
    lines = [json.loads(line) for line in log.splitlines() if line.startswith("{")]
    return {(line["event"], *line) for line in lines}


def enter(window: Emulator, line: str, shown: str, mask: Callable[[str], str]) -> None:
    """Type a line. It must print what the page shows, and fail only where the page does."""
    for _ in until_timeout(0.2):
        printed = re.sub(r"\x1b\[[\d;?]*\w", "", window.run(f"{line}\r"))
        if line.startswith("leader transfer") and "already" in printed:
            return
        missing = missing_lines(mask(shown), mask(printed))
        if not (missing and line.startswith(READS)):
            break
    assert not missing and ("Error" in printed) == ("Error" in shown), printed


def follow(
    directory: Path,
    start: CodeBlock,
    *sessions: CodeBlock,
    mask: Callable[[str], str] = without_roles,
) -> None:
    """Start `raftudp up` with free ports, and type the sessions."""
    options = start.commands.removeprefix("raftudp up").split()
    up = command("--gateway-port=0", *options)
    with closing(Emulator(up, environment(directory), (50, 200), cwd=directory)) as window:
        window.run("")
        for session in sessions:
            for step in session.text.split(PROMPT)[1:]:
                line, _, shown = step.partition("\n")
                if line != "exit":
                    enter(window, line, shown, mask)
        window.end("exit\r")


def test_the_tutorial_of_the_shell(tmp_path: Path) -> None:
    """With a failover, a lost majority, and the timeline of both."""
    follow(tmp_path, block("tutorials/shell.md", "raftudp up"), *blocks("tutorials/shell.md", ""))
    with closing(UserShell(tmp_path, Ports())) as shell:
        assert "won the election" in shell.run(block("tutorials/shell.md", "raftudp logs").text)
        shell.run(block("tutorials/shell.md", "raftudp timeline").text)
    assert "was elected" in (tmp_path / "timeline.html").read_text()


def test_the_session_of_the_readme(tmp_path: Path) -> None:
    """It leaves a replica stopped, so it needs a cluster of its own."""
    start = block("tutorials/shell.md", "raftudp up")  # its logs outlive the session
    follow(tmp_path, start, block(ROOT / "README.md", PROMPT), mask=without_names)
    with closing(UserShell(tmp_path, Ports())) as shell:
        printed = shell.run("raftudp logs data/ss-*.log")
    shown = block(ROOT / "README.md", "won the election").text
    assert not missing_lines(without_names(shown), without_names(printed))
    logs = "".join(path.read_text() for path in tmp_path.glob("data/ss-*.log"))
    shown_events = events_in(block(ROOT / "README.md", "$ kubectl logs ss-0").text)
    assert len(shown_events) == 2 and shown_events <= events_in(logs)


def test_the_sessions_without_a_data_directory(tmp_path: Path) -> None:
    """One cluster serves two pages. test_manual.py runs the programs of the tutorial."""
    follow(
        tmp_path,
        block("tutorials/python.md", "raftudp up"),
        block("tutorials/python.md", "put shop/offer apples"),
        block("guides/use/local-cluster.md", "raftudp> stop"),
        block("tutorials/python.md", "put shop/offer pears"),
    )
