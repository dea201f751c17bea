"""Draws the main figures as bars on a logarithmic axis.

The SVG is written directly, so that the same data always gives the same file. It has a background
of its own, because a page's theme can differ from the browser's.
"""

from html import escape
from math import ceil, log2

from tests.suites.performance.report.data import Results
from tests.suites.performance.report.sections import headlines

WIDTH = 820
TOP = 44
ROW_HEIGHT = 28
MIDDLE = 550
HALF_AXIS = 225
STYLE = """\
<style>
svg { font: 14px sans-serif }
text { fill: #1f2328 } .paper { fill: #fff } .grid { stroke: #d1d9e0 } .spread { stroke: #1f2328 }
.better { fill: #4c9aed } .worse { fill: #e08a2e } .equal { fill: #8c959f }
.unclear { fill: none; stroke: #8c959f }
@media (prefers-color-scheme: dark) {
  text { fill: #f0f6fc } .paper { fill: #0d1117 } .grid { stroke: #3d444d }
  .spread { stroke: #f0f6fc }
}
</style>"""
LEGEND = "Bar: mean. Line: confidence interval. Grey: equal. Empty: unclear. Without a name: etcd."


def chart_text(results: Results) -> str:
    rows = sorted(headlines(results), key=lambda row: -row.compared.advantage.mean)
    doublings = max([1, *(ceil(abs(log2(row.compared.advantage.mean))) for row in rows)])
    bottom = TOP + ROW_HEIGHT * len(rows)

    def x_of(factor: float) -> int:
        return round(MIDDLE + HALF_AXIS * max(-1, min(1, log2(factor) / doublings)))

    size = f'width="{WIDTH}" viewBox="0 0 {WIDTH} {bottom + 64}"'
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" {size}>',
        "<title>raftudp compared with other systems</title>",
        STYLE,
        '<rect class="paper" width="100%" height="100%" rx="6"/>',
        _text(MIDDLE - 14, 28, "← the other is better", "end"),
        _text(MIDDLE + 14, 28, "raftudp is better →", "start"),
        _text(WIDTH // 2, bottom + 50, LEGEND, "middle"),
    ]
    for step in range(-doublings, doublings + 1):
        x = x_of(2**step)
        label = f"{2 ** abs(step)}&#215;" if step else "equal"
        parts.append(f'<path class="grid" d="M{x} {TOP}V{bottom}"/>')
        parts.append(_text(x, bottom + 20, label, "middle"))
    for place, row in enumerate(rows):
        y = TOP + ROW_HEIGHT * place + ROW_HEIGHT // 2
        mean, least, most = map(x_of, row.compared.advantage)
        colour = row.compared.verdict.name.lower()
        parts += [
            _text(MIDDLE - HALF_AXIS - 16, y + 5, escape(row.label), "end"),
            f'<path class="{colour}" d="M{MIDDLE} {y - 9}H{mean}v18H{MIDDLE}z"/>',
            f'<path class="spread" d="M{least} {y - 4}v8m0 -4H{most}m0 -4v8"/>',
        ]
    return "\n".join([*parts, "</svg>\n"])


def _text(x: int, y: int, markup: str, anchor: str) -> str:
    return f'<text x="{x}" y="{y}" text-anchor="{anchor}">{markup}</text>'
