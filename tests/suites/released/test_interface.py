"""Each name, option and variable that the manual shows exists.

`RAFTUDP_TEST_MANUAL` names the folder of another manual, such as that of the previous release.
"""

import ast
import inspect
import os
import pkgutil
import re
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

import raftudp
from tests.suites.manual import DOCS, blocks
from tests.suites.released import names
from tests.suites.repository.markdown import without_code

MANUAL = Path(os.environ.get("RAFTUDP_TEST_MANUAL", DOCS))
PAGES = [page for page in sorted(MANUAL.rglob("*.md")) if page.stem != "changelog"]
"""The changelog also names what a release has removed."""
Shown = Iterator[tuple[str, bool]]
"""What the manual shows, and whether it exists."""


def spans(text: str) -> list[str]:
    """The code between backticks, outside of blocks."""
    return [" ".join(one.split()) for one in re.findall(r"`([^`]+)`", without_code(text))]


def all_code() -> str:
    """The blocks and spans of all pages. Each command is on one line."""
    pieces = [one.text for page in PAGES for one in blocks(page)]
    pieces += [span for page in PAGES for span in spans(page.read_text())]
    return re.sub(r"\\\n|\n +(?=\[|--)", " ", "\n".join(pieces))


def is_importable(name: str) -> bool:
    try:
        pkgutil.resolve_name(name)
    except ImportError, AttributeError:
        return False
    return True


def has_member(kind: type, name: str) -> bool:
    """It may be a field, or an attribute that only instances have."""
    own = [base for base in inspect.getmro(kind) if base.__module__.startswith("raftudp")]
    definition = re.compile(rf"(?m)^    {name}: |self\.{name}(: .*)? = ")
    return hasattr(kind, name) or any(definition.search(inspect.getsource(base)) for base in own)


def accepts(function: Callable[..., object], parameters: str) -> bool:
    """Whether a function has these parameters, with the positional ones in this order."""
    shown = ast.parse(f"def f({parameters}): ...").body[0].args
    positional = [one.arg for one in shown.posonlyargs + shown.args]
    actual = [name for name in inspect.signature(function).parameters if name != "self"]

    has_keywords = {one.arg for one in shown.kwonlyargs} <= set(actual)
    return has_keywords and actual[: len(positional)] == positional


def reference() -> Shown:
    """The classes of the reference page, their members, and the parameters of these."""
    text = (MANUAL / "reference/python-api.md").read_text()

    for title, section in re.findall(r"(?ms)^### (\w+)$(.*?)(?=^###? |\Z)", text):
        yield title, title in raftudp.__all__
        kind = getattr(raftudp, title, object)

        for span in spans("\n".join(re.findall(r"(?m)^- `.*(?:\n +`.*)*", section))):
            name, parameters = re.match(
                r"(?:await )?(\w+)(?:\((.*?)\)(?: -> .*)?$)?", span
            ).groups()
            exists = name in raftudp.__all__ or has_member(kind, name)
            if exists and parameters:
                exists = accepts(kind if name == title else getattr(kind, name), parameters)
            yield f"{title}: {span}", exists


def python_names() -> Shown:
    """Imports, dotted names, and the calls of a `client` with their keywords, on all pages."""
    code = all_code()

    for module, imported in re.findall(r"from (raftudp[\w.]*) import ([\w, ]+)", code):
        for name in imported.split(","):
            yield f"{module}.{name.split()[0]}", is_importable(f"{module}.{name.split()[0]}")

    for name in re.findall(r"(?<![\w/.-])raftudp\.(?:[A-Z_]\w+|testing)", code):
        yield name, is_importable(name)

    for owner, name, arguments in re.findall(r"(?<![\w/.-])(\w+)\.(\w+)(\([^()\n]*)?", code):
        title = "Client" if owner == "client" and arguments else owner
        if title not in raftudp.__all__:
            continue

        kind = getattr(raftudp, title)
        yield f"{title}.{name}", has_member(kind, name)
        if hasattr(kind, name):
            for keyword in re.findall(r"[( ](\w+)=", arguments):
                yield f"{title}.{name}({keyword}=)", accepts(getattr(kind, name), f"*, {keyword}")


def command_lines() -> Iterator[str]:
    """What follows `raftudp` or the shell's prompt, and the rows of the tables of commands."""
    start = r"(?:^ *|[$|(] *|&& |-- |sudo )raftudp>? "
    yield from re.findall(rf"(?m){start}([a-z](?:\[.*?\]|[^|;&#)\n])*)", all_code())

    shell = (MANUAL / "reference/shell.md").read_text()
    for table in re.findall(r"(?m)^\| command \| purpose \|\n((?:\|.*\n)+)", shell):
        yield from re.findall(r"(?m)^\| `([^`]+)`", table)

    settings = (MANUAL / "reference/settings.md").read_text()
    yield from (f"serve {option}" for option in re.findall(r"(?m)^\| `(--[\w-]+)", settings))


def commands() -> Shown:
    """The commands of `raftudp` and of the shell, and their options."""
    options = names.options_by_command()

    for line in command_lines():
        own, _, _ = line.partition(" -- ")  # the rest is another program's
        words = re.match(r"[a-z-]+( [a-z][a-z-]*)*", own)[0].split()
        name = "raftudp"
        while words and f"{name} {words[0]}" in options:
            name += f" {words.pop(0)}"

        # A word that is left is an argument, unless the command only groups others.
        yield f"raftudp {own}", not (words and name in names.GROUPS)
        for option in re.findall(r"(?<![\w-])--[a-z][\w-]*", re.sub("'.*?'|\".*?\"", "", own)):
            yield f"{name} {option}", option in options[name]


def variables() -> Shown:
    known = names.variables()
    for name in re.findall(r"\bRAFTUDP_\w*[A-Z]", all_code()):
        yield name, name in known


@pytest.mark.parametrize("kind", [reference, python_names, commands, variables])
def test_all_that_the_manual_shows_exists(kind: Callable[[], Shown]) -> None:
    shown = set(kind())
    missing = sorted(name for name, exists in shown if not exists)

    assert len(shown) > 20, "the manual's form has changed, so the search finds too little"
    assert not missing, "\n".join(missing)
