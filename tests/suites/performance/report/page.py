"""Renders the page with the results, and the main figures for the README."""

from __future__ import annotations

import re
import textwrap
from collections import defaultdict
from collections.abc import Callable

from tests.suites.performance.report.data import Measured, Results, mean_text, spread_text
from tests.suites.performance.report.sections import ROWS, SECTIONS, Section, headlines
from tests.suites.performance.report.verdict import (
    CONFIDENCE,
    LEAD,
    ROUNDS_MINIMUM,
    TOLERANCE,
    Verdict,
)
from tests.suites.repository.generated import table

NOTHING = "Nothing has been measured yet."
PAGE = """\
<!-- Generated from results.json. See README.md in this folder. -->

# How fast is raftudp?

{answer}

![The main figures of the tables below, as factors between the two systems](results.svg)

All servers and clients [shared one machine](#method), so rely on the ratios more than on the rates.
You can also [measure your own cluster](../../../raftudp/docs/guides/operate/benchmark.md).

## Where raftudp is slower

Here the ratio is worse for raftudp by {lead:.0%} or more, even if the verdict is unclear.
Bold means a factor of two or more.
[Where the time goes](README.md#where-the-time-goes) gives reasons.

{slower}

## All figures

A cell has the geometric mean of the rounds, then the lowest and the highest. The ratio is raftudp's
value divided by the other's, with its confidence interval. [The method](#method) explains the last
column. p99 is the time within which 99% of the requests were answered.

{sections}

## Method

{circumstances}

Each round gives one ratio. A row has their geometric mean, and its {confidence:.1%} confidence
interval (Student's t, on the logarithms). The first line that applies gives the verdict:

| verdict | condition |
| --- | --- |
| a side is better | the interval excludes 1, and this side leads by {lead:.0%} or more |
| equal | the whole interval lies between {lowest:.2f} and {tolerance:.2f} |
| unclear | neither: the rounds vary too much for their number |

By default, a load runs at least {rounds} rounds. It continues, two rounds at a time, until its rows
have a verdict or its time is over. Each such test can err, so the confidence level is high. The
interval covers only the noise within one run: another day or machine can give another ratio. Even
two clusters of the same code, side by side, have differed by 7%.

- Unless a table says otherwise, each store has three servers that sync to disk, with default
  settings. Only etcd's quota is raised. Packets have at most 1,500 bytes, as on Ethernet.
- The two sides take turns, and their order changes with each round. The other side is idle
  meanwhile. Related loads share their clusters.
- Unless a table says otherwise, keys have 16 bytes and values 64. Writes go to up to 10,000 keys.
  Reads are linearizable, and all ask for one key.
- raftudp encrypts every datagram, and its gateways write an audit log. The other systems and the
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
        lead=LEAD - 1,
        confidence=CONFIDENCE,
        lowest=1 / TOLERANCE,
        tolerance=TOLERANCE,
        rounds=ROUNDS_MINIMUM,
        slower="\n".join(filter(None, (_slower(one, results) for one in SECTIONS)))
        or "None was measured.",
        sections="\n\n".join(_section(section, results) for section in SECTIONS),
        circumstances=_circumstances(results) if results else NOTHING,
    )


def headlines_text(results: Results) -> str:
    rows = [
        [
            title,
            mean_text(one.ours, one.unit),
            f"{other}: {mean_text(one.theirs, one.unit)}",
            _winner(one.verdict, other),
        ]
        for title, other, one in headlines(results)
    ]
    if not rows:
        return NOTHING
    shown = {row.load: results[row.load] for row in ROWS if row.headline and row.load in results}
    etcd = " and ".join(one for one in _versions(shown) if one.startswith("etcd"))
    machine = _usual(shown, lambda one: one.machine)
    about = (
        f"Three servers with disks and their clients share one machine: {machine}."
        f" Plain reads and writes have values of 64 bytes. The comparison is with {etcd},"
        " with kazoo on three ZooKeepers, and with a single Redis, which has RQ for jobs."
        f' "Equal" means that the difference is below {TOLERANCE - 1:.0%}.'
    )
    return f"{_wrapped(about)}\n\n{table(['figure', 'raftudp', 'other system', 'better'], rows)}"


def _answer(results: Results) -> str:
    lines = []
    for verdict, words in (
        (Verdict.BETTER, "raftudp is better"),
        (Verdict.EQUAL, "Both are equal"),
        (Verdict.WORSE, "The other system is better"),
        (Verdict.UNCLEAR, "The result is unclear"),
    ):
        if labels := [row.label for row in headlines(results) if row.compared.verdict is verdict]:
            lines.append(_wrapped(f"- **{words}** in: {'; '.join(labels)}.", "  "))
    return "\n".join(["The other system is etcd, unless one is named.\n", *lines]) if lines else ""


def _slower(section: Section, results: Results) -> str:
    titles = [
        f"**{row.title}**" if one.advantage.mean <= 1 / 2 else row.title
        for row in section.rows
        if (one := row.compared(results)) and one.advantage.mean <= 1 / LEAD
    ]
    anchor = re.sub("[,']", "", section.title.lower()).replace(" ", "-")
    return _wrapped(f"- [{section.title}](#{anchor}): {'; '.join(titles)}.", "  ") if titles else ""


def _section(section: Section, results: Results) -> str:
    rows = []
    for row in section.rows:
        if one := row.compared(results):
            sides = (spread_text(side, one.unit) for side in (one.ours, one.theirs))
            winner = _winner(one.verdict, section.other)
            rows.append([row.title, *sides, one.ratio.text(), str(len(one.ours)), winner])
        else:
            rows.append([row.title, "not measured", "", "", "", ""])
    heads = ["figure", "raftudp", section.other, "ratio", "rounds", "better"]
    text = "\n\n".join(map(_wrapped, section.text.split("\n\n")))
    return f"### {section.title}\n\n{text}\n\n{table(heads, rows)}"


def _winner(verdict: Verdict, other: str) -> str:
    return {Verdict.BETTER: "raftudp", Verdict.WORSE: other}.get(verdict, verdict.name.lower())


def _circumstances(results: Results) -> str:
    rows = [
        ["commit", _usual(results, lambda one: one.commit)],
        ["machine and etcd", _usual(results, _machine_and_etcd)],
        ["versions", ", ".join(_versions(results))],
        ["usual length of a round", _usual(results, lambda one: f"{one.seconds:g} s")],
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
