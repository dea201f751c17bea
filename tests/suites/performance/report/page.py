"""Renders the page with the results, and the main figures for the README."""

from __future__ import annotations

import re
import textwrap
from collections import defaultdict
from collections.abc import Callable

from tests.suites.performance.report.data import (
    QUEUES_FILE,
    Measured,
    Results,
    number_text,
    spread_text,
)
from tests.suites.performance.report.rows import MARGIN, Verdict
from tests.suites.performance.report.sections import ROWS, SECTIONS, Section, headlines
from tests.suites.repository.generated import table

NOTHING = "Nothing has been measured yet."
PAGE = """\
<!-- Generated from results.json and queue_results.txt. See README.md in this folder. -->

# How fast is raftudp?

{answer}

![The main figures of the tables below, as factors between raftudp and etcd](results.svg)

All servers and clients [shared one machine](#method), so rely on the ratios more than on the rates.
You can also [measure your own cluster](../../../raftudp/docs/guides/operate/benchmark.md).

## Where raftudp is slower

Here the median ratio is worse for raftudp by {margin:.0%} or more, even if it won some rounds.
Bold means a factor of two or more.
[Where the time goes](README.md#where-the-time-goes) gives reasons.
[Counters and queues](#counters-and-queues) have a table of their own, and are not in this list.

{slower}

## All figures

A cell has the median of the rounds, then the lowest and the highest. The ratio is raftudp's value
divided by the other's, round by round. A side is better if it won every round, and leads by
{margin:.0%} or more in the median. p99 is the time within which 99% of the requests were answered.

{sections}

### Counters and queues

Each caller or worker is a Python process with a blocking client of its own. The jobs do nothing, so
workers conflict as often as possible. A ratio is raftudp's value divided by the other's.

{queues}

- All stores sync each write to disk before they answer. Redis has `appendfsync always`, and is a
  single server without a replica. Only raftudp encrypts. The systems take turns.
- All callers add to one counter: with `increment`, kazoo's `Counter`, or Redis' `INCR`. For
  comparison, the same callers write that key with `put`. kazoo repeats a call after each conflict,
  with pauses of up to a second.
- kazoo's queue is `LockingQueue`, which also keeps a job until it is finished. Its clients go
  straight to ZooKeeper's leader. An unmeasured load comes first, because Java starts slowly.
- RQ runs `SimpleWorker` without its log of each job. RQ's default worker forks for each job, and is
  slower. RQ also stores a result for each job, which the others don't.
- Jobs have 64 bytes, and are added 200 at a time, because kazoo's queue gets slower with its
  length. The time to add them does not count.
- Requests are those of the workers. A pipeline of Redis counts as one. Processor time is that of
  the workers and the servers.
- The time until a job starts runs from the call that adds it to the start of its function. A round
  takes the median of single jobs that are at least 0.1 s apart.
- Each round checks that the counter is exact, and that each job ran once.

You can [repeat this comparison](README.md#counters-and-queues).

## Method

{circumstances}

- Each store has three servers that sync to disk, with default settings. Only etcd's quota is
  raised. Packets have at most 1,500 bytes, as on Ethernet.
- The two sides take turns, and their order changes with each round. The other side is idle
  meanwhile. Related loads share their clusters.
- Unless a table says otherwise, keys have 16 bytes and values 64. Writes go to up to 10,000 keys.
  Reads are linearizable, and all ask for one key.
- raftudp encrypts every datagram, and its gateways write an audit log. etcd, PySyncObj and the
  gateways are used without TLS. etcd's callers go straight to its leader, without authentication.
- Processor time is that of all servers and gateways for one operation, without the clients.
  With etcd's load generator, it includes accepting the connections.
- Short rounds do not show slow effects, such as a growing history. More processors can change the
  ratios: etcd can use many, and a replica of raftudp does most of its work on one.

[results.json](results.json) has the value of each round. You can
[repeat the comparison](README.md#compare-with-other-systems).
"""


def page_text(results: Results) -> str:
    return PAGE.format(
        answer=_answer(results) or NOTHING,
        margin=MARGIN - 1,
        slower="\n".join(filter(None, (_slower(one, results) for one in SECTIONS)))
        or "None was measured.",
        sections="\n\n".join(_section(section, results) for section in SECTIONS),
        queues=QUEUES_FILE.read_text("utf-8").strip() if QUEUES_FILE.exists() else NOTHING,
        circumstances=_circumstances(results) if results else NOTHING,
    )


def headlines_text(results: Results) -> str:
    rows = [
        [
            title,
            *(number_text(side.median) + one.unit for side in (one.ours, one.theirs)),
            _winner(one.verdict, "etcd"),
        ]
        for title, one in headlines(results).items()
    ]
    if not rows:
        return NOTHING
    shown = {row.load: results[row.load] for row in ROWS if row.headline and row.load in results}
    etcd = " and ".join(one for one in _versions(shown) if one.startswith("etcd"))
    machine = _usual(shown, lambda one: one.machine)
    about = f"Three servers with disks and their clients share one machine: {machine}."
    about += " Plain reads and writes have values of 64 bytes."
    return f"{_wrapped(about)}\n\n{table(['median', 'raftudp', etcd, 'better'], rows)}"


def _answer(results: Results) -> str:
    lines = []
    for verdict, words in (
        (Verdict.BETTER, "raftudp is better than etcd"),
        (Verdict.WORSE, "etcd is better"),
        (Verdict.UNCLEAR, "There is no clear difference"),
    ):
        if titles := [title for title, one in headlines(results).items() if one.verdict is verdict]:
            lines.append(_wrapped(f"- **{words}** in: {'; '.join(titles)}.", "  "))
    return "\n".join(lines)


def _slower(section: Section, results: Results) -> str:
    titles = [
        f"**{row.title}**" if one.advantage.median <= 1 / 2 else row.title
        for row in section.rows
        if (one := row.compared(results)) and one.advantage.median <= 1 / MARGIN
    ]
    anchor = re.sub("[,']", "", section.title.lower()).replace(" ", "-")
    return _wrapped(f"- [{section.title}](#{anchor}): {'; '.join(titles)}.", "  ") if titles else ""


def _section(section: Section, results: Results) -> str:
    rows = []
    for row in section.rows:
        if one := row.compared(results):
            sides = (spread_text(side, one.unit) for side in (one.ours, one.theirs))
            rows.append([row.title, *sides, one.ratio.text(2), _winner(one.verdict, section.other)])
        else:
            rows.append([row.title, "not measured", "", "", ""])
    heads = ["figure", "raftudp", section.other, "ratio", "better"]
    return f"### {section.title}\n\n{_wrapped(section.text)}\n\n{table(heads, rows)}"


def _winner(verdict: Verdict, other: str) -> str:
    return {Verdict.BETTER: "raftudp", Verdict.UNCLEAR: "unclear", Verdict.WORSE: other}[verdict]


def _circumstances(results: Results) -> str:
    rows = [
        ["commit", _usual(results, lambda one: one.commit)],
        ["machine and etcd", _usual(results, _machine_and_etcd)],
        ["versions", ", ".join(_versions(results))],
        ["rounds for each side", _usual(results, lambda one: f"{one.rounds} of {one.seconds:g} s")],
    ]
    return table(["measured with", ""], rows)


def _machine_and_etcd(one: Measured) -> str:
    return ", ".join([one.machine, *(name for name in one.versions if name.startswith("etcd"))])


def _versions(results: Results) -> list[str]:
    return sorted({version for one in results.values() for version in one.versions})


def _usual(results: Results, describe: Callable[[Measured], str]) -> str:
    """The description of most loads, followed by the exceptions."""
    loads = defaultdict(list)
    for name, measured in results.items():
        loads[describe(measured)].append(f"`{name}`")
    usual, *others = sorted(loads, key=lambda text: -len(loads[text]))
    return "; ".join([usual, *(f"{text} for {', '.join(loads[text])}" for text in others)])


def _wrapped(text: str, indent: str = "") -> str:
    return textwrap.fill(text, 120, subsequent_indent=indent, break_on_hyphens=False)
