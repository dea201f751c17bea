"""The tables of the manual are complete."""

from __future__ import annotations

import ast
import re
from pathlib import Path

import pytest

from raftudp.cli.main import COMMANDS
from raftudp.cli.serve import serve
from raftudp.common.program import variable
from raftudp.consensus.trace import Action
from raftudp.runtime.log.telemetry import snake_case
from raftudp.runtime.status.health import DESCRIPTIONS
from raftudp_shell.command_table import command_tree

pytestmark = pytest.mark.thorough

ROOT = Path(__file__).resolve().parents[3]
REPLICAS = (ROOT / "raftudp/docs/replicas.md").read_text()
MONITORING = (ROOT / "raftudp/docs/monitoring.md").read_text()
SHELL = (ROOT / "raftudp/docs/shell.md").read_text()
PAGES = [*ROOT.glob("raftudp/docs/*.md"), *ROOT.glob("deploy/*.md")]
MANUAL = "\n".join(page.read_text() for page in PAGES)
FOR_DEBUGGING = {Action.UPDATE_TERM, Action.TRUNCATE}
"""Events that only developers of the core need."""


def named(text: str) -> set[str]:
    """Every word between backticks on a page, outside of code blocks."""
    prose = re.sub(r"^```.*?^```$", "", text, flags=re.MULTILINE | re.DOTALL)
    return {word for code in re.findall(r"`([^`]+)`", prose) for word in re.split(r"[\s,]+", code)}


def logged_events() -> set[str]:
    """The names of log events that occur literally in the code."""
    return {
        call.args[1].value
        for path in (ROOT / "raftudp").rglob("*.py")
        for call in ast.walk(ast.parse(path.read_text()))
        if isinstance(call, ast.Call)
        and isinstance(call.func, ast.Attribute)
        and call.func.attr in {"log_event", "_log_limited"}
        and len(call.args) > 1
        and isinstance(call.args[1], ast.Constant)
        and isinstance(call.args[1].value, str)
    }


def test_only_the_page_on_upgrades_names_releases_and_feature_levels() -> None:
    """Other pages describe the present product, and may link to that page."""
    history = re.compile(
        r"(?<![\d.])0\.\d\.0(?!\.?\d)|feature\s+levels?|\blevel\s+\d"
        r"|\bold(?:er)?\s+(?:client|release|version)s?\b",
        re.IGNORECASE,
    )
    pages = [ROOT / "README.md", *ROOT.glob("raftudp/docs/*.md"), *ROOT.glob("deploy/**/*.md")]
    found = {str(page.relative_to(ROOT)): history.findall(page.read_text()) for page in pages}
    assert found.pop("raftudp/docs/upgrading.md")
    assert not {page: words for page, words in found.items() if words}


def test_each_setting_is_described() -> None:
    """With its environment variable."""
    options = {name for option in serve.params for name in option.opts if name != "--help"}
    variables = {variable(name) for name in options}
    missing = sorted((options | variables) - named(REPLICAS))
    assert not missing


def test_each_metric_is_described() -> None:
    """Names of counters end in _total."""
    known = {name.removesuffix("_total") for name in named(MONITORING)}
    missing = sorted({f"raftudp_{name}" for name in DESCRIPTIONS} - known)
    assert not missing


def test_each_log_event_is_described() -> None:
    """Events of the core and of the process."""
    core = {snake_case(action) for action in Action if action not in FOR_DEBUGGING}
    found = logged_events()
    assert {"started", "client_request"} <= found
    missing = sorted((core | found) - named(MONITORING))
    assert not missing


def test_each_log_event_of_the_other_programs_is_described() -> None:
    """Gateways and the helpers on Kubernetes call their logger directly."""
    call = re.compile(r'log(?:ger)?\.(?:info|warning|error)\(\s*"(\w+)"')
    found = {
        name for path in ROOT.glob("raftudp/**/*.py") for name in call.findall(path.read_text())
    }
    assert "replicas_too_old" in found
    assert not found - set(re.findall(r"\w+", MANUAL))


def test_each_command_of_the_shell_is_described() -> None:
    """The shell's page has its words. That page or another one has each of its options."""
    commands = command_tree(with_start=True).commands()
    names = {" ".join(command.words) for command in commands}
    assert not [name for name in names if not re.search(rf"`{name}[ `]", SHELL)]
    options = {option.name for command in commands for option in command.options}
    assert not options - set(re.findall(r"--[\w-]+", MANUAL))


def test_each_folder_has_a_page_for_developers() -> None:
    """The table of folders links to it."""
    overview = (ROOT / "raftudp/README.md").read_text()
    folders = sorted(path.parent.name for path in ROOT.glob("raftudp/*/__init__.py"))
    assert "replica" in folders
    missing = [name for name in folders if f"[`{name}/`]({name}/README.md)" not in overview]
    assert not missing


def test_each_subcommand_is_described() -> None:
    """The list has exactly these, and at least one other page has the whole command."""
    listing = ROOT / "raftudp/docs/commands.md"
    assert set(re.findall(r"^\| `raftudp ([\w-]+)`", listing.read_text(), re.MULTILINE)) == set(
        COMMANDS
    )
    pages = set(ROOT.glob("raftudp/docs/*.md")) - {listing}
    manual = "\n".join(page.read_text() for page in pages)
    manual += SHELL + "\n".join(page.read_text() for page in ROOT.glob("deploy/*.md"))
    missing = sorted(name for name in COMMANDS if f"raftudp {name}" not in manual)
    assert not missing
