"""From the rounds of a comparison to the pages with the results."""

import re
import signal
from collections.abc import Callable
from itertools import count
from pathlib import Path
from random import Random

import pytest

from tests.suites.performance import circumstances, compare, ethernet, figures
from tests.suites.performance.callers import Turn, rate_per_s, tokens_rise
from tests.suites.performance.figures import ROOT, Measured, Run
from tests.suites.performance.measuring import AbsentError, Throughput
from tests.suites.performance.ratios import Ratio, student_t
from tests.suites.performance.report import headlines_text, page_text, ratio_of, summary_text
from tests.suites.performance.rounds import RATE, Group, Load, LoadError, one_round
from tests.suites.performance.sides import Side

pytestmark = pytest.mark.release


class FakeSide(Side):
    def __init__(self, speed: float, source: Path = ROOT) -> None:
        super().__init__()
        self.speed = speed
        self.source = source

    def start(self) -> None:
        pass

    def version(self) -> str:
        return "fake"


def group_of(speeds: Callable[[], float], *loads: Load) -> Group:
    return Group(
        "", "", lambda source: FakeSide(speeds(), source), lambda: FakeSide(speeds()), loads
    )


def measured(ours: list[float], commit: str = "first") -> Measured:
    run = Run(commit, f"{commit} machine", "CPython", 2)
    return Measured({"ours": ours * 3, "peer": [10, 20] * 3}, {"peer": "etcd 3"}, run)


SPEED = Load("write-1", "speed", RATE, lambda side, _: side.speed)
RESULTS = {
    "api-write-1": measured([5, 10]),
    "read-1": measured([9, 30]),
    "failover": measured([5, 10], "second"),
}


@pytest.fixture(autouse=True)
def _no_git(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(circumstances, "commit", lambda: "first")


def test_a_lower_rate_is_worse_a_lower_time_is_better_and_an_interval_with_1_is_unclear() -> None:
    rows = [line.split(" | ") for line in summary_text(RESULTS).splitlines()[-3:]]

    assert [row[:2] for row in rows] == [
        ["| raftudp", "pause after the leader dies"],
        ["| etcd", "writes from 1 caller of etcd's API"],
        ["| unclear", "reads from 1 client"],
    ]


def test_the_readme_has_ratios_and_their_machine() -> None:
    text = " ".join(headlines_text(RESULTS, ["read-1"]).split())

    assert text.endswith("--- | | reads from 1 client | 1.16 (0.86 to 1.56) | unclear |")
    assert ": first machine." in text


def test_a_load_that_was_measured_again_has_its_own_circumstances() -> None:
    page = " ".join(page_text(RESULTS).split())

    assert "on second machine. Versions: CPython, etcd 3. Only the loads failover." in page


def test_an_interval_is_rounded_outwards() -> None:
    assert Ratio(1.2, 0.999, 1.441).text() == "1.20 (0.99 to 1.45)"


def test_the_quantiles_are_those_of_the_tables() -> None:
    assert list(map(student_t, (2, 5, 30))) == pytest.approx([4.303, 2.571, 2.042], rel=0.002)


def test_the_interval_covers_the_difference_between_clusters_of_the_same_code() -> None:
    noise = Random(0)
    group = group_of(lambda: noise.lognormvariate(0, 0.2), SPEED)
    options = compare.parse_options([])
    sides = compare.sides_of(group, options, None)

    ratios = [ratio_of(compare.measure(group, sides, options)[SPEED.name]) for _ in range(100)]

    assert 90 <= sum(ratio.low <= 1 <= ratio.high for ratio in ratios) < 100


def test_the_previous_release_takes_turns_with_the_others(tmp_path: Path) -> None:
    turns = count(1)
    load = SPEED._replace(measure=lambda side, _: next(turns) + (side.source == tmp_path) / 2)
    group = group_of(float, load)
    options = compare.parse_options(["--rounds=2", "--previous"])

    results = compare.measure(group, compare.sides_of(group, options, tmp_path), options)

    assert results[load.name].rounds == {"peer": [1, 6], "ours": [2, 5], "previous": [3.5, 4.5]}
    assert "| fake: 0.80 (" in page_text(results)


def test_the_processor_time_is_from_the_turns_of_the_rate_and_less_is_better(
    tmp_path: Path,
) -> None:
    turns = count(1)

    def measure(side: FakeSide, _seconds: float) -> Throughput:
        return Throughput(next(turns), side.speed)

    load = SPEED._replace(measure=measure)
    group = Group("", "", lambda _: FakeSide(100), lambda: FakeSide(400), [load])
    file = tmp_path / "results"
    options = compare.parse_options([load.name, "--rounds=2", f"--output={file}"])

    compare.run_groups([group], options)

    results = figures.read(file)
    assert results[load.name].rounds == {"peer": [1, 4], "ours": [2, 3]}
    assert results[load.name].processor_us == {"peer": [400, 400], "ours": [100, 100]}
    assert re.search(r"1 client \| 2 \| 100 µs \| 400 µs \| 0.25 .* raftudp", page_text(results))


def test_loads_without_processor_time_have_no_table_for_it() -> None:
    assert "processor time for one call" not in page_text(RESULTS)


def test_a_failed_load_keeps_its_figures_and_the_others_get_new_clusters(tmp_path: Path) -> None:
    def fail(*_: object) -> float:
        raise AbsentError("no answer")

    group = group_of(count(1).__next__, Load("failover", "", "", fail), SPEED)
    file = tmp_path / "results"
    figures.save(file, RESULTS)
    options = compare.parse_options(["failover", "write-1", "--rounds=2", f"--output={file}"])

    assert compare.run_groups([group], options) == ["failover"]
    assert figures.read(file)["failover"] == RESULTS["failover"]
    assert figures.read(file)["write-1"].rounds == {"peer": [3, 6], "ours": [4, 5]}


def test_a_turn_ends_at_the_alarm_of_its_time_limit() -> None:
    def hang(*_: object) -> float:
        assert signal.getitimer(signal.ITIMER_REAL)[0] > 5_000
        signal.raise_signal(signal.SIGALRM)
        return 1

    with pytest.raises(LoadError) as caught:
        one_round({"ours": lambda: FakeSide(1)}, [SPEED._replace(measure=hang)], 1, 10_000)

    assert "took longer" in str(caught.value.__cause__)


def test_loss_is_refused_outside_its_own_namespace(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv(ethernet.OUTER_VARIABLE, raising=False)
    monkeypatch.setenv("PATH", "")  # so a broken check can't change this machine's network

    with pytest.raises(AbsentError, match="namespace of its own"), ethernet.packet_loss():
        pass


def test_a_round_of_locks_counts_whole_turns_and_finds_a_stale_token() -> None:
    turns = [Turn(number / 4, number) for number in reversed(range(9))]

    assert rate_per_s(turns, 0.3, 0.9) == 4
    assert tokens_rise(turns)
    assert not tokens_rise([*turns, Turn(3, 8)])


@pytest.mark.parametrize(
    "option", ["--rounds=4", "--rounds=7", "--seconds=1.9", "--scale=0.1", "--no-peer"]
)
def test_a_trial_is_not_published(option: str) -> None:
    compare.parse_options([option])

    with pytest.raises(SystemExit):
        compare.parse_options([option, "--save"])


def test_the_published_figures_are_complete_and_from_one_machine() -> None:
    results = figures.read()

    assert sorted(results) == sorted(compare.LOADS)
    assert len({one.run.machine for one in results.values()}) == 1
