"""From the rounds of a comparison to the page with the results."""

from __future__ import annotations

import signal
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from pathlib import Path
from xml.etree import ElementTree

import pytest

from tests.suites.performance import compare
from tests.suites.performance.comparison.group import Group, Pair, Values, alternate
from tests.suites.performance.measuring import AbsentError
from tests.suites.performance.report import data
from tests.suites.performance.report.chart import chart_text
from tests.suites.performance.report.data import Measured
from tests.suites.performance.report.page import headlines_text, page_text
from tests.suites.performance.report.rows import RATE
from tests.suites.performance.report.sections import ROWS


def measured(figure: str, ours: list[float], commit: str = "first") -> Measured:
    return Measured({figure: ours}, {figure: [10, 20, 10]}, 3, 1, commit, "a machine", ["etcd 3"])


RESULTS = {
    "own-write-1MB": measured(RATE, [4, 6, 5]),
    "own-read-one": measured(RATE, [9, 30, 12]),
    "failover": measured("time_s", [4, 6, 5], "second"),
}


def test_a_lower_rate_is_worse_and_a_lower_time_is_better() -> None:
    page = page_text(RESULTS)
    assert "| 5/s (4 to 6) | 10/s (10 to 20) | 0.40 (0.30 to 0.50) | etcd |" in page
    assert "**raftudp is better than etcd** in: pause after the leader dies." in page
    slower = [line for line in page.splitlines() if line.startswith("- [")]
    assert slower == ["- [Size of values](#size-of-values): **writes of 1 MB**."]
    bars = [one.get("class") for one in ElementTree.fromstring(chart_text(RESULTS))][-8::3]
    assert bars == ["better", "unclear", "worse"]


def test_a_side_that_lost_a_round_is_not_called_better() -> None:
    assert "| reads from one client | 12/s | 10/s | unclear |" in headlines_text(RESULTS)


def test_a_load_from_another_commit_is_named() -> None:
    assert "| commit | first; second for `failover` |" in page_text(RESULTS)


def test_rows_loads_and_saved_figures_agree() -> None:
    """No figure is shown twice, and none that was saved is hidden."""
    shown = {(row.load, row.figure) for row in ROWS}
    assert len(shown) == len(ROWS)
    assert sorted(compare.parse_options([]).loads) == sorted(compare.PUBLISHED)
    assert {(name, figure) for name, one in data.read().items() for figure in one.ours} <= shown


@pytest.mark.parametrize("option", ["--rounds=2", "--seconds=0.5", "--scale=0.1"])
def test_a_trial_is_not_published(option: str) -> None:
    compare.parse_options([option])
    with pytest.raises(SystemExit):
        compare.parse_options([option, "--save"])


def test_a_failed_load_keeps_its_figures_and_the_next_gets_new_clusters(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    starts, turns = count(1), count(1)

    @contextmanager
    def start(_scale: float) -> Iterator[Pair]:
        yield Pair(number := next(starts), number)

    def fail(*_: object) -> Values:
        raise AbsentError("no answer")

    loads = {"failover": fail, "footprint": lambda side, _: {"start": side, "turn": next(turns)}}
    monkeypatch.setattr(compare, "GROUPS", [Group(start, loads)])
    data.save(file := tmp_path / "results", "failover", RESULTS["failover"])
    assert compare.run(compare.parse_options([*loads, f"--output={file}"])) == ["failover"]
    assert data.read(file)["failover"] == RESULTS["failover"]
    assert data.read(file)["footprint"].ours == {"start": [2, 2, 2], "turn": [1, 4, 5]}


def test_a_round_ends_at_the_alarm_of_its_time_limit() -> None:
    def hang(*_: object) -> None:
        assert signal.getitimer(signal.ITIMER_REAL)[0] > 5_000
        signal.raise_signal(signal.SIGALRM)

    with pytest.raises(AbsentError, match="took longer"):
        alternate(Pair(None, None), hang, 1, 1, limit_s=10_000)
