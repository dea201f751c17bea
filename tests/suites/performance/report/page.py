"""Renders the page with the results, and the main figures for the README."""

import re
import textwrap
from collections import defaultdict
from collections.abc import Collection

from raftudp.common.sentences import Names
from tests.suites.performance.report.data import Results, mean_text, spread_text
from tests.suites.performance.report.sections import SECTIONS, Section, headlines
from tests.suites.performance.report.verdict import (
    CONFIDENCE,
    MARGIN,
    ROUNDS_MINIMUM,
    Verdict,
)
from tests.suites.repository.generated import table

NOTHING = "Nothing has been measured yet."
PAGE = """\
<!-- Generated from results.json. See README.md in this folder. -->

# How fast is raftudp?

{answer}

![The main figures of the tables below, as factors between the two systems](results.svg)

All servers and clients of a row shared one machine, which is named below its table. So rely on the
ratios, and do not compare the rates of different rows.
You can also [measure your own cluster](../../../raftudp/docs/guides/operate/benchmark.md).

## Where raftudp is slower

Here the ratio is worse for raftudp by more than [the margin](#method), even if the verdict is
unclear. Bold means a factor of two or more.
[Where the time goes](README.md#where-the-time-goes) gives reasons.

{slower}

## All figures

A cell has the geometric mean of the rounds, then the lowest and the highest. The ratio is raftudp's
value divided by the other's, with its confidence interval. [The method](#method) explains the last
column. p99 is the time within which 99% of the requests were answered.

{sections}

## Method

Each round gives one ratio. A row has their geometric mean, and its {confidence:.0%} confidence
interval (Student's t, on the logarithms). One rule gives all verdicts, before any rounding:

| verdict | the whole interval lies |
| --- | --- |
| a side is better | below {lowest:.2f}, or above {margin:.2f} |
| equal | between {lowest:.2f} and {margin:.2f} |
| unclear | in none of these ranges |

This margin is needed because the interval covers only the noise within one run. Two clusters of the
same code have differed by 7%, and four runs of one comparison gave ratios from 0.87 to 1.11.
Another machine can change a ratio by more.

A load runs at least {rounds} rounds. By default it continues, two rounds at a time, until its rows
have a verdict or its time is over. A ratio near {lowest:.2f} or {margin:.2f} stays unclear
even after many rounds. To get as many rounds as a row has, use `--rounds`. The load
`release-kubernetes` needs that for a verdict.

- Unless a table says otherwise, each store has three servers that sync to disk, with default
  settings. Only etcd's quota is raised. Packets have at most 1,500 bytes, as on Ethernet.
- The sides take turns, and their order is reversed after each round. The others are idle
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
        confidence=CONFIDENCE,
        lowest=1 / MARGIN,
        margin=MARGIN,
        rounds=ROUNDS_MINIMUM,
        slower="\n".join(filter(None, (_slower(one, results) for one in SECTIONS)))
        or "None was measured.",
        sections="\n\n".join(_section(section, results) for section in SECTIONS),
    )


def headlines_text(results: Results, titles: Collection[str] | None = None) -> str:
    """A table of the main figures that have these titles, or of all."""
    shown = [row for row in headlines(results) if titles is None or row.title in titles]
    rows = [
        [
            title,
            mean_text(one.ours, one.unit),
            f"{other}: {mean_text(one.theirs, one.unit)}",
            _winner(one.verdict, other),
        ]
        for title, other, one, _machine, _version in shown
    ]
    if not rows:
        return NOTHING
    machines = {row.machine for row in shown}
    versions = Names(sorted({row.own_version for row in shown}))
    about = f"The figures are those of raftudp {versions}. Each store has three servers with disks"
    about += ", except Redis, which has one." if any(row.other == "Redis" for row in shown) else "."
    about += " If several other systems were measured, the row shows the fastest of them."
    if len(machines) == 1:
        about += f" All servers and clients share one machine: {machines.pop()}."
    else:
        about += " The rows are from different machines, which the results name."
    verdicts = (
        f"The last column names a system if it is better by a factor of more than {MARGIN:.2f}."
    )
    if any(row.compared.verdict in (Verdict.EQUAL, Verdict.UNCLEAR) for row in shown):
        verdicts += (
            ' "Equal" means that the difference is within that factor. "Unclear" means that the'
            " repeated measurements varied too much to decide."
        )
    heads = ["figure", "raftudp", "other system", "better"]
    return f"{_wrapped(about)}\n\n{_wrapped(verdicts)}\n\n{table(heads, rows)}"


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
        if (one := row.compared(results)) and one.advantage.mean < 1 / MARGIN
    ]
    anchor = re.sub("[,']", "", section.title.lower()).replace(" ", "-")
    return _wrapped(f"- [{section.title}](#{anchor}): {'; '.join(titles)}.", "  ") if titles else ""


def _section(section: Section, results: Results) -> str:
    rows = []
    for row in section.rows:
        if one := row.compared(results):
            sides = (spread_text(side, one.unit) for side in (one.ours, one.theirs))
            winner = _winner(one.verdict, row.peer or section.other, section.ours)
            rows.append([row.title, *sides, one.ratio.text(), str(len(one.ours)), winner])
        else:
            rows.append([row.title, "not measured", "", "", "", ""])
    heads = ["figure", section.ours, section.other, "ratio", "rounds", "better"]
    text = "\n\n".join(map(_wrapped, section.text.split("\n\n")))
    parts = [f"### {section.title}", text, table(heads, rows), *_circumstances(section, results)]
    return "\n\n".join(parts)


def _winner(verdict: Verdict, other: str, ours: str = "raftudp") -> str:
    return {Verdict.BETTER: ours, Verdict.WORSE: other}.get(verdict, verdict.name.lower())


def _circumstances(section: Section, results: Results) -> list[str]:
    """A paragraph for each run that the rows are from. The largest run does not list its rows."""
    titles = defaultdict(list)
    versions: defaultdict[str, set[str]] = defaultdict(set)
    for row in section.rows:
        if one := results.get(row.load):
            run = f"at commit {one.commit} with `--seconds {one.seconds:g}` on {one.machine}"
            titles[run].append(row.title)
            versions[run].update(one.versions)
    if not titles:
        return []
    usual, *others = sorted(titles, key=lambda run: -len(titles[run]))
    texts = {usual: f"Measured {usual}."}
    texts |= {run: f"These were measured {run}: {'; '.join(titles[run])}." for run in others}
    return [
        _wrapped(f"{text} Versions: {', '.join(sorted(versions[run]))}.")
        for run, text in texts.items()
    ]


def _wrapped(text: str, indent: str = "") -> str:
    return textwrap.fill(text, 120, subsequent_indent=indent, break_on_hyphens=False)
