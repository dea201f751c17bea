"""The tables of the chart's values, from the comments in its values.yaml.

A comment describes the values below it, up to the next comment or the end of their mapping.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field

from tests.suites.repository.generated import ROOT, table

PAGE = ROOT / "raftudp/docs/reference/chart.md"
VALUES = ROOT / "deploy/chart/values.yaml"
EMPTY = ("", '""', "[]", "{}")


@dataclass
class ChartValue:
    """A key of values.yaml, with the comment above it."""

    name: str
    default: str = ""
    comment: str = ""
    fields: list[ChartValue] = field(default_factory=list)


def parse(text: str) -> ChartValue:
    """All values, as the fields of one. A parser of YAML would drop the comments."""
    parents = [(-1, ChartValue(""))]
    comment = ""
    for line in filter(None, text.splitlines()):
        if line.lstrip().startswith("#"):
            comment += line.lstrip()[1:]
            continue
        ((indent, key, default),) = re.findall(r"^( *)(\S+): ?(.*)", line)
        parents = [parent for parent in parents if parent[0] < len(indent)]
        parent = parents[-1][1]
        value = ChartValue(f"{parent.name}.{key}".lstrip("."), default, comment)
        parent.fields.append(value)
        parents.append((len(indent), value))
        comment = ""
    return parents[0][1]


def flow(value: ChartValue) -> str:
    """The default on one line."""
    fields = (f"{each.name.removeprefix(value.name + '.')}: {flow(each)}" for each in value.fields)
    return value.default or f"{{{', '.join(fields)}}}"


def rows(mapping: ChartValue) -> Iterator[tuple[str, str, str]]:
    """One for each comment. Only values with empty defaults can share a row."""
    groups: list[list[ChartValue]] = []
    for value in mapping.fields:
        if value.comment or value.fields or value.default not in EMPTY or not groups:
            groups.append([])
        groups[-1].append(value)
    for group in groups:
        first = group[0]
        if any(each.comment for each in first.fields):
            assert len(group) == 1, f"{group[-1].name} needs a comment"
            first.fields[0].comment = first.comment + first.fields[0].comment
            yield from rows(first)
        else:
            assert first.comment, f"{first.name} needs a comment"
            default = "" if flow(first) in EMPTY else f"`{flow(first)}`"
            yield ", ".join(f"`{each.name}`" for each in group), default, first.comment


def parts() -> dict[str, str]:
    """A line that begins with `## ` starts a section, in both files."""
    sections = []
    for section in re.split(r"(?m)^## ", VALUES.read_text("utf-8"))[1:]:
        heading, _, text = section.partition("\n")
        sections += [f"## {heading}", table(("value", "default", "meaning"), rows(parse(text)))]
    text = "\n\n".join(sections)
    return {"values": re.sub(r"raftudp/docs/(\S+\w)", r"[the details](../\1)", text)}
