"""References to the manual must resolve: the file and the heading exist.

Code, tests and scripts refer to a page by its path from the top of the repository, with the heading
as GitHub links it: `raftudp/docs/tutorials/shell.md#next-steps`. Tests may leave out
`raftudp/docs/`. Pages link to each other by relative paths. Files of the code that a page names
must exist too.
"""

import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

from tests.suites.manual import DOCS, GUIDES, blocks
from tests.suites.repository.files import ROOT, text_files
from tests.suites.repository.markdown import LINK, without_code

REFERENCE = re.compile(r"(?<![\w./-])(?<!\]\()((?:[\w-]+/)*[\w-]+\.md)(#[\w-]*)?")
"""A page in code, with its heading. A link in code is checked on the page that it generates."""
FILE = re.compile(r"`((?:[\w.-]+/)*[\w-]+\.(?:ini|py|sh|toml|txt|yaml))`")
"""A file of the repository on a page."""
NUMBERED = re.compile(r"\b(?:section \d+ of the design|design, section|schedule \d)", re.IGNORECASE)
"""Section numbers, which no page has."""


@cache
def anchors(page: Path) -> frozenset[str]:
    """The headings of a page, in the form that GitHub uses in links."""
    found: list[str] = []
    text = without_code(page.read_text("utf-8"))
    for heading in re.findall(r"^#{1,6} +(.+?) *$", text, re.MULTILINE):
        plain = re.sub(r"\[([^\]]*)\]\([^)]*\)", r"\1", heading)
        anchor = re.sub(r"[^\w\- ]", "", plain.lower()).replace(" ", "-")
        found.append(f"{anchor}-{found.count(anchor)}" if anchor in found else anchor)
    return frozenset(found)


@cache
def files_in_examples() -> frozenset[str]:
    """Names without a folder. The manual may use them too: most are the reader's own files."""
    text = "".join(one.text for page in GUIDES for one in blocks(page))
    return frozenset(re.findall(r"[\w-]+\.\w+", text))


def problem(page: Path, anchor: str) -> str | None:
    """Why a reference does not resolve, or None."""
    if not page.exists():
        return "there is no such file"
    if anchor and (page.suffix != ".md" or anchor not in anchors(page)):
        return "there is no such heading"
    return None


def broken_in_code(path: Path, text: str) -> Iterator[str]:
    """References in code, tests and scripts that do not resolve."""
    folders = [path.parent, ROOT, DOCS] if path.is_relative_to(ROOT / "tests") else [path.parent]
    with_pages = (line for line in text.splitlines() if ".md" in line)  # the search is slow
    for name, anchor in REFERENCE.findall("\n".join(with_pages)):
        folder = next((each for each in folders if (each / name).exists()), ROOT)
        why = problem(folder / name, anchor[1:])
        if why:
            yield f"{name}{anchor}: {why}"
    for numbered in NUMBERED.findall(text):
        yield f"'{numbered}': name the page and its heading"


def broken_in_page(path: Path, text: str) -> Iterator[str]:
    """Links on a page that do not resolve, and files that do not exist."""
    text = without_code(text)
    for target in LINK.findall(text):
        name, _, anchor = target.partition("#")
        if not re.match(r"https?:|mailto:", target):
            why = problem((path.parent / name).resolve() if name else path, anchor)
            if why:
                yield f"{target}: {why}"
    for name in FILE.findall(text):
        if path.is_relative_to(DOCS) and name in files_in_examples():
            continue
        folders = [folder for folder in path.parents if folder.is_relative_to(ROOT)]
        if not any((folder / name).exists() for folder in folders):
            yield f"{name}: there is no such file"


def broken(path: Path, text: str) -> list[str]:
    """All references in the text of the file `path` that do not resolve."""
    find = broken_in_page if path.suffix == ".md" else broken_in_code
    return [f"{path.relative_to(ROOT)}: {what}" for what in find(path, text)]


def test_references_resolve() -> None:
    """Each reference names an existing file, and an existing heading."""
    examples = Path(__file__).resolve()
    found = [
        what
        for path in text_files()
        if path != examples
        for what in broken(path, path.read_text("utf-8", errors="replace"))
    ]
    assert not found, "\n".join(found)


@pytest.mark.parametrize(
    "text",
    [
        "see raftudp/docs/tutorials/shell.md#no-such-heading",
        "see tutorials/shell.md",
        "see shell/MISSING.md",
        "section 2 of the design",
        "(design, section 3)",
        "Schedule 7: b was heard",
    ],
)
def test_a_reference_in_code_that_leads_nowhere_is_found(text: str) -> None:
    """A missing file, a missing heading, and a section number are found."""
    assert len(broken(ROOT / "raftudp" / "code.py", text)) == 1


@pytest.mark.parametrize(
    "text",
    [
        "[a](README.md#no-such-heading)",
        "[a](#no-such-heading)",
        "[a](../MISSING.md)",
        "[a](deploy/README.md)",
        "`missing.py` does it",
    ],
)
def test_a_link_that_leads_nowhere_is_found(text: str) -> None:
    """Paths on a page are relative to that page."""
    assert len(broken(ROOT / "shell" / "README.md", text)) == 1


def test_good_references_pass() -> None:
    """References to papers and to other sites are allowed too."""
    code = "See raftudp/docs/tutorials/shell.md#next-steps. Paper, section 5.3."
    assert not broken(ROOT / "raftudp" / "code.py", code)
    assert not broken(ROOT / "tests" / "code.py", "tutorials/shell.md")
    page = "[a](../../../README.md#licence) [b](https://example.com/c.md#d) [c](#next-steps)"
    assert not broken(DOCS / "tutorials/shell.md", f"{page} `tox.ini`")
