"""The code blocks of the manual, for the tests that run them.

A page is a path below raftudp/docs, such as "guides/kubernetes/helm.md", or an absolute path.
"""

import re
from pathlib import Path
from textwrap import dedent
from typing import NamedTuple

DOCS = Path(__file__).resolve().parents[2] / "raftudp/docs"
GUIDES = sorted(
    str(page.relative_to(DOCS))
    for folder in ("tutorials", "guides")
    for page in (DOCS / folder).rglob("*.md")
)
"""The pages whose commands run as tests."""
_COMMAND = re.compile(r"(?m)^\$ ((?:.*\\\n)*.*\n)")
_HEADING_OR_BLOCK = re.compile(r"(?m)^(#+) (.*)$|^ *```(\w*)\n((?s:.*?))^ *```$")


class CodeBlock(NamedTuple):
    """A fenced block, without its fences and its indentation."""

    page: Path
    headings: tuple[str, ...]
    """Those of the sections that contain it, from the page's title on."""
    language: str
    text: str

    @property
    def commands(self) -> str:
        """What a user types into a shell: all of a script, or else the lines after `$ `."""
        if self.language in ("sh", "bash", "shell"):
            return self.text
        return "".join(_COMMAND.findall(self.text))

    @property
    def output(self) -> str:
        """The other lines."""
        return "" if self.commands == self.text else _COMMAND.sub("", self.text)


def blocks(page: str | Path, language: str | None = None, *, section: str = "") -> list[CodeBlock]:
    """The blocks of a page, in order. A section includes its subsections, and must have a block."""
    found = []
    path = DOCS / page
    headings: tuple[str, ...] = ()
    for level, heading, kind, text in _HEADING_OR_BLOCK.findall(path.read_text("utf-8")):
        if level:
            headings = (*headings[: len(level) - 1], heading)
        elif language in (None, kind) and section in ("", *headings):
            found.append(CodeBlock(path, headings, kind, dedent(text)))
    assert found or not section, f"{page} has no such block in a section {section!r}"
    return found


def block(page: str | Path, text: str) -> CodeBlock:
    """The only block of a page that contains this text."""
    found = [each for each in blocks(page) if text in each.text]
    assert len(found) == 1, f"{page} has {len(found)} blocks with {text!r}"
    return found[0]


def unchained(commands: str) -> str:
    """The commands without the `&&` at the ends of lines, for a test that runs them one by one."""
    return re.sub(r"(?m) &&(?= *(#.*)?$)", "", commands)
