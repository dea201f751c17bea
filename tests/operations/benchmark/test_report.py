"""How measurements look, to people and to programs."""

import io
import json

from rich.console import Console

from raftudp.errors import NotDone
from raftudp.operations.benchmark import report
from raftudp.operations.benchmark.latencies import Latencies
from raftudp.operations.benchmark.load import Level

FIELDS = [
    *("clients", "outstanding", "kind", "rate_per_s"),
    *("p50_ms", "p99_ms", "p999_ms", "max_ms", "errors"),
]


def level(*, writes: int = 0, reads: int = 0, failed: int = 0) -> Level:
    """Two seconds of operations that took a millisecond and more."""
    made = Level(64, 1_000, began_us=5_000_000, ended_us=7_000_000)
    for tally, count in ((made.writes, writes), (made.reads, reads)):
        for number in range(count):
            tally.latencies.record(1_000 + number)
        tally.done = count
    if failed:
        made.writes.errors["NotDone"] = failed
        made.writes.error = NotDone("not done: nobody was there")
    return made


def shown(*levels: Level) -> list[str]:
    console = Console(file=io.StringIO(), width=80)
    for each in levels:
        report.print_level(each, console)
    report.print_table(levels, console)
    assert isinstance(console.file, io.StringIO)
    return console.file.getvalue().splitlines()


def test_json_has_the_fields_that_others_rely_on() -> None:
    """A list of a kind at a level each; a kind that was not asked for is not in it."""
    told = json.loads(report.as_json([level(writes=100), level(writes=10, reads=10, failed=3)]))
    assert list(told) == ["results"]
    assert [list(result) for result in told["results"]] == [FIELDS] * 3
    assert [result["kind"] for result in told["results"]] == ["write", "write", "read"]
    assert list(told["results"][0].values()) == [
        *(64, 1_000, "write", 50.0),
        *(1.049, 1.098, 1.099, 1.099, 0),
    ]
    assert told["results"][1]["errors"] == 3


def test_json_of_failures_alone_knows_no_times() -> None:
    """Null, for a zero would be a time."""
    (result,) = json.loads(report.as_json([level(failed=2)]))["results"]
    assert result["rate_per_s"] == 0
    assert [result[name] for name in FIELDS[4:8]] == [None] * 4
    assert result["errors"] == 2


def test_a_report_fits_eighty_columns_and_says_all() -> None:
    """Rate, times and failures, with why the first of them failed."""
    lines = shown(level(writes=20_000, failed=7), level(reads=2))
    assert max(map(len, lines)) <= 80
    text = "\n".join(lines)
    assert "10,000 writes a second" in text
    assert "7 failed: NotDone" in text
    assert "not done: nobody was there" in text
    assert "CLIENTS OUTSTANDING KIND" in text
    row = next(line for line in lines if line.split()[:3] == ["64", "1000", "write"])
    assert " ".join(row.split()) == "64 1000 write 10,000 11 ms 20.8 ms 21 ms 21 ms 7"


def test_the_longest_bar_is_as_long_as_may_be_and_the_shortest_is_seen() -> None:
    """Also where one operation stands beside a million."""
    latencies = Latencies()
    latencies.record(1_500, count=1_000_000)
    latencies.record(2_500)
    longest, shortest = report.histogram(latencies.bars())
    assert longest.count("█") == report.BAR_COLUMNS
    assert shortest.endswith("▏")
    assert "1 ms - 2 ms" in longest
    assert "0.00%" in shortest


def test_durations_have_a_unit_that_suits_them() -> None:
    """Three digits are enough."""
    assert [report.duration(us) for us in (0, 999, 1_000, 12_345, 999_000, 1_500_000)] == [
        "0 µs",
        "999 µs",
        "1 ms",
        "12.3 ms",
        "999 ms",
        "1.5 s",
    ]


def test_the_last_bar_has_no_upper_end() -> None:
    """An operation can take any time."""
    latencies = Latencies()
    latencies.record(3_600_000_000)
    (bar,) = report.histogram(latencies.bars())
    assert "s or longer 100.00%" in bar
