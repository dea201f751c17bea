"""From the rounds of a comparison to the page with the results."""

import signal
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from itertools import count
from pathlib import Path
from random import Random
from xml.etree import ElementTree

import pytest
from freezegun import freeze_time

from tests.suites.performance import compare
from tests.suites.performance.comparison.group import Group, Pair, Values, alternate
from tests.suites.performance.locks.one_round import Turn, rate_per_s, tokens_rise
from tests.suites.performance.measuring import AbsentError
from tests.suites.performance.report import data
from tests.suites.performance.report.chart import chart_text
from tests.suites.performance.report.data import Measured
from tests.suites.performance.report.page import headlines_text, page_text
from tests.suites.performance.report.rows import RATE, Compared
from tests.suites.performance.report.sections import ROWS
from tests.suites.performance.report.verdict import Verdict, student_t
from tests.suites.released.sources import PREVIOUS

pytestmark = pytest.mark.release


def measured(figure: str, ours: list[float], commit: str = "first") -> Measured:
    return Measured(
        {figure: ours * 3}, {figure: [10, 20] * 3}, 1, commit, f"{commit} machine", ["etcd 3"]
    )


RESULTS = {
    "api-write-one": measured(RATE, [4, 8]),
    "own-write-one": measured(RATE, [10.2, 20]),
    "own-read-one": measured(RATE, [8, 25]),
    "failover": measured("time_s", [4, 6], "second"),
}


def test_a_lower_rate_is_worse_and_a_lower_time_is_better() -> None:
    page = page_text(RESULTS)
    assert "| 5.66/s (4 to 8) | 14.1/s (10 to 20) | 0.40 (0.40 to 0.40) | 6 | etcd |" in page
    assert "**raftudp is better** in: pause after the leader dies." in page
    slower = [line for line in page.splitlines() if line.startswith("- [")]
    assert slower == ["- [Through a gateway](#through-a-gateway): **writes from one caller**."]
    bars = [one.get("class") for one in ElementTree.fromstring(chart_text(RESULTS))][-11::3]
    assert bars == ["better", "equal", "unclear", "worse"]


def test_equal_means_are_not_called_equal_if_the_rounds_vary() -> None:
    table = headlines_text(RESULTS)
    assert "| reads from one client | 14.1/s | etcd: 14.1/s | unclear |" in table
    assert "| writes from one client | 14.3/s | etcd: 14.1/s | equal |" in table


def test_the_quantiles_are_those_of_the_tables() -> None:
    assert list(map(student_t, (2, 5, 30))) == pytest.approx([4.303, 2.571, 2.042], rel=0.002)


@pytest.mark.parametrize(
    ("truth", "right"), [(1, Verdict.EQUAL), (1.07, Verdict.EQUAL), (0.8, Verdict.WORSE)]
)
def test_ending_at_the_first_verdict_seldom_gives_a_false_one(truth: float, right: Verdict) -> None:
    """The ratios vary by 15%, as on a virtual machine. Equal clusters can differ by 7%."""
    noise = Random(0)
    options = compare.parse_options(["--limit=1e6"])

    def one_round(mean: float, _seconds: float) -> Values:
        return {RATE: mean * noise.lognormvariate(0, 0.1)}

    def verdict() -> Verdict:
        is_enough = compare.stopping_rule("own-read-one", options)
        return Compared.of(RATE, *alternate(Pair(truth, 1), one_round, is_enough, 1, 1e4)).verdict

    assert sum(verdict() is not right for _ in range(200)) <= 10


def test_a_load_without_a_verdict_ends_at_its_limit() -> None:
    sides = RESULTS["own-read-one"][:2]
    for limit, is_enough in ("1e6", False), ("0", True):
        options = compare.parse_options([f"--limit={limit}"])
        assert compare.stopping_rule("own-read-one", options)(*sides) == is_enough


@pytest.mark.parametrize(
    ("load", "limit_s"), [("own-read-one", 300), ("release-jobs", 75), ("own-lease", 25)]
)
def test_the_rows_of_the_readme_get_most_time(load: str, limit_s: int) -> None:
    unclear = RESULTS["own-read-one"][:2]
    with freeze_time() as clock:
        is_enough = compare.stopping_rule(load, compare.parse_options([]))
        clock.tick(limit_s - 1)
        assert not is_enough(*unclear)
        clock.tick(2)
        assert is_enough(*unclear)


def test_each_row_has_its_own_machine() -> None:
    results = RESULTS | {"own-read-clients": measured(RATE, [1, 2], "third")}
    page, table = (" ".join(text(results).split()) for text in (page_text, headlines_text))
    assert "commit third with `--seconds 1` on third machine: reads from 64 clients." in page
    assert "The rows are from different machines" in table


def test_the_readme_names_its_one_machine() -> None:
    table = " ".join(headlines_text({"failover": RESULTS["failover"]}).split())
    assert "share one machine: second machine." in table


def test_the_published_figures_are_complete_and_from_one_machine() -> None:
    results = data.read()
    assert [row for row in ROWS if row.compared(results) is None] == []
    assert len({one.machine for one in results.values()}) == 1


@pytest.mark.parametrize(
    ("load", "names_it"), [("release-jobs", True), ("watch-delay", True), ("failover", False)]
)
def test_a_comparison_with_a_release_saves_its_version(load: str, names_it: bool) -> None:
    pair = Pair(None, dict.fromkeys(compare.peers_of(load)))
    group = Group(lambda _: nullcontext(pair), {load: lambda *_: {RATE: 1}})
    [(_, one)] = compare.measure(group, compare.parse_options(["--rounds=1"]))
    assert (f"baseline release {PREVIOUS}" in one.versions) == names_it


def test_several_peers_take_turns_and_the_readme_has_the_fastest_other_system() -> None:
    load = "lock-one-name-8"
    order = []

    def one_round(rate: float, _seconds: float) -> Values:
        order.append(rate)
        return {RATE: rate}

    pair = Pair(2, {"two writes": 9, "etcd": 1, "ZooKeeper": 3, "baseline release": 4})
    sides = alternate(pair, one_round, lambda *_: len(order) > 4, 1, 1e4, compare.peers_of(load))
    assert order == [2, 1, 3, 4, 4, 3, 1, 2]
    table = headlines_text({load: Measured(*sides, 1, "", "", []).only([RATE])})
    assert table.endswith("- |\n| one lock, 8 callers in turn | 2/s | ZooKeeper: 3/s | ZooKeeper |")


def test_a_round_of_locks_counts_whole_turns_and_finds_a_stale_token() -> None:
    turns = [Turn(number / 4, number) for number in reversed(range(9))]
    assert rate_per_s(turns, 0.3, 0.9) == 4
    assert tokens_rise(turns)
    assert not tokens_rise([*turns, Turn(3, 8)])


def test_rows_loads_and_saved_figures_agree() -> None:
    """No figure is shown twice, and none that was saved is hidden."""
    shown = {(row.load, data.key_of(row.figure, row.peer)) for row in ROWS}
    assert len(shown) == len(ROWS)
    assert sorted(compare.parse_options([]).loads) == sorted(compare.PUBLISHED)
    assert {(name, figure) for name, one in data.read().items() for figure in one.theirs} <= shown


@pytest.mark.parametrize("option", ["--rounds=5", "--seconds=0.4", "--scale=0.1"])
def test_a_trial_is_not_published(option: str) -> None:
    compare.parse_options([option])
    with pytest.raises(SystemExit):
        compare.parse_options([option, "--save"])


def test_a_failed_load_keeps_its_figures_and_the_next_gets_new_clusters(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    starts = count(1)
    turns = count(1)

    @contextmanager
    def start(_scale: float) -> Iterator[Pair]:
        number = next(starts)
        yield Pair(number, number)

    def fail(*_: object) -> Values:
        raise AbsentError("no answer")

    loads = {"failover": fail, "footprint": lambda side, _: {"start": side, "turn": next(turns)}}
    monkeypatch.setattr(compare, "ROWS", [])
    monkeypatch.setattr(compare, "GROUPS", [Group(start, loads)])
    file = tmp_path / "results"
    data.save(file, "failover", RESULTS["failover"])
    options = compare.parse_options([*loads, "--rounds=3", f"--output={file}"])
    assert compare.run(options) == ["failover"]
    assert data.read(file)["failover"] == RESULTS["failover"]
    assert data.read(file)["footprint"].ours == {"start": [2, 2, 2], "turn": [1, 4, 5]}


def test_a_round_ends_at_the_alarm_of_its_time_limit() -> None:
    def hang(*_: object) -> None:
        assert signal.getitimer(signal.ITIMER_REAL)[0] > 5_000
        signal.raise_signal(signal.SIGALRM)

    with pytest.raises(AbsentError, match="took longer"):
        alternate(Pair(None, None), hang, lambda *_: True, 1, limit_s=10_000)


def test_a_load_that_is_measured_again_does_not_change_the_versions_of_others() -> None:
    old = measured(RATE, [1, 2])._replace(versions=["baseline release 1"])
    new = measured(RATE, [1, 2], "second")._replace(versions=["baseline release 2"])
    page = " ".join(page_text({"release-write-one": old, "release-jobs": new}).split())
    assert "on first machine. Versions: baseline release 1." in page
    assert "on second machine: jobs of 8 workers. Versions: baseline release 2." in page
