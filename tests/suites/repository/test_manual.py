"""The manual is complete. test_generated.py checks the parts that come from the code."""

import ast
import re
from pathlib import Path

from raftudp.cli.main import COMMANDS
from raftudp.core.consensus.trace import Action
from raftudp.server.runtime.log.telemetry import snake_case
from tests.suites.manual import DOCS
from tests.suites.repository.markdown import LINK, without_code
from tests.suites.repository.source_code import GROUPS

ROOT = Path(__file__).resolve().parents[3]
PAGES = {str(page.relative_to(DOCS)): page.read_text() for page in DOCS.rglob("*.md")}
MANUAL = "\n".join([*PAGES.values(), *map(Path.read_text, ROOT.glob("deploy/*.md"))])
FOR_DEBUGGING = {Action.UPDATE_TERM, Action.TRUNCATE}
"""Events that only developers of the core need."""


def named(text: str) -> set[str]:
    """Every word between backticks on a page, outside of code blocks."""
    prose = without_code(text)
    return {word for code in re.findall(r"`([^`]+)`", prose) for word in re.split(r"[\s,]+", code)}


def logged_events() -> set[str]:
    """The names of log events that occur literally in the code."""
    return {
        call.args[1].value
        for path in (ROOT / "raftudp").rglob("*.py")
        if re.search("log_event|_log_limited", text := path.read_text())
        for call in ast.walk(ast.parse(text))
        if isinstance(call, ast.Call)
        and isinstance(call.func, ast.Attribute)
        and call.func.attr in {"log_event", "_log_limited"}
        and len(call.args) > 1
        and isinstance(call.args[1], ast.Constant)
        and isinstance(call.args[1].value, str)
    }


def test_the_index_links_to_each_page() -> None:
    """So each is at most two clicks away from the README."""
    linked = {target.partition("#")[0] for target in LINK.findall(PAGES["README.md"])}
    assert PAGES.keys() - linked == {"README.md"}


def test_each_log_event_is_described() -> None:
    """Events of the core and of the process."""
    core = {snake_case(action) for action in Action if action not in FOR_DEBUGGING}
    found = logged_events()
    assert {"started", "client_request"} <= found
    missing = sorted((core | found) - named(PAGES["reference/log-events.md"]))
    assert not missing


def test_each_log_event_of_the_other_programs_is_described() -> None:
    """Gateways and the helpers on Kubernetes call their logger directly."""
    call = re.compile(r'log(?:ger)?\.(?:info|warning|error)\(\s*"(\w+)"')
    found = {
        name for path in ROOT.glob("raftudp/**/*.py") for name in call.findall(path.read_text())
    }
    assert "started" in found
    missing = sorted(found - set(re.findall(r"\w+", MANUAL)))
    assert not missing


def test_each_folder_has_a_page_for_developers() -> None:
    """The page above it links to it, and the picture of the folders has it."""
    picture = (ROOT / "raftudp/README.md").read_text().split("```")[1]
    for parent in (ROOT / "raftudp" / group for group in ("", "common", *GROUPS)):
        overview = (parent / "README.md").read_text()
        folders = [path.parent.name for path in parent.glob("*/__init__.py")]
        assert folders
        assert not [name for name in folders if f"[`{name}/`]({name}/README.md)" not in overview]
        assert not [name for name in folders if f"─ {name}/" not in picture]


def test_each_subcommand_is_described() -> None:
    """Not only in the generated list."""
    manual = MANUAL.replace(PAGES["reference/commands.md"], "")
    missing = sorted(name for name in COMMANDS if f"raftudp {name}" not in manual)
    assert not missing
