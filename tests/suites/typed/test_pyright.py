"""The programs of the guides pass pyright in strict mode, and it finds a user's mistakes."""

import json
import re
import sys
from pathlib import Path

import pytest

from tests.child_programs import run_program
from tests.suites.manual import GUIDES, blocks

ROOT = Path(__file__).resolve().parents[3]
UNTYPED_LIBRARY = "# pyright: reportMissingTypeStubs=false, reportUnknownMemberType=false\n"
"""The last line of a program that uses APScheduler 3, which has neither annotations nor stubs."""

TYPES = """
from dataclasses import dataclass
from typing import Literal, assert_type

from raftudp import *

@dataclass
class Email:
    to: str

@dataclass
class Sms:
    number: int

def use(client: Client) -> None:
    numbers = client.view("n/", int)
    assert_type(numbers.update("a", lambda old: (old or 0) + 1), int)
    assert_type(numbers.update("a", lambda old: old), int | None)
    assert_type(numbers.update("a", lambda old: old or DELETE), int | None)
    assert_type(numbers.renew("a", ttl=60), Renewed)
    assert_type(client.view("m/", Literal["on", "off"]), TypedView[Literal["on", "off"]])
    assert_type(client.queue("q/", Email | Sms), JobQueue[Email | Sms])

async def use_async(client: AsyncClient) -> None:
    numbers = client.view("n/", int)
    assert_type(await numbers.update("a", lambda old: (old or 0) + 1), int)
    assert_type(await numbers.update("a", lambda old: old or DELETE), int | None)
    assert_type(numbers.encode(1), bytes)
    assert_type(client.view("m/", Literal["on", "off"]), AsyncTypedView[Literal["on", "off"]])
    assert_type(client.queue("q/", Email | Sms), AsyncJobQueue[Email | Sms])

class Store[T]:
    def __init__(self, client: Client, other: AsyncClient, kind: type[T]) -> None:
        self.view = assert_type(client.view("v/", kind), TypedView[T])
        self.queue = assert_type(client.queue("q/", kind, attempts=1), JobQueue[T])
        self.async_view = assert_type(other.view("v/", kind), AsyncTypedView[T])
        self.async_queue = assert_type(other.queue("q/", kind, attempts=1), AsyncJobQueue[T])

# pyright: reportWildcardImportFromLibrary=false
"""
MISTAKES = {
    "literal": ('raftudp.Client().view("m/", Literal["on", "off"]).put("dark", 42)', "42"),
    "union": ('raftudp.Client().queue("q/", int | Literal["all"]).put(b"1")', 'b"1"'),
    "encode": ('raftudp.Client().view("m/", Literal["on", "off"]).encode("dark")', "dark"),
    "generic": (
        'def put[T](kind: type[T]) -> None: raftudp.Client().view("v/", kind).put("a", 42)',
        "42",
    ),
    "misspelt": ("from raftudp import OutcomeUnkown", "unknown import symbol"),
}
"""For each name, a wrong statement and a part of its error."""


def guide_programs() -> dict[str, str]:
    """The programs by file name. Each page has a folder, because its programs import each other."""
    programs = {}
    for page in GUIDES:
        folder = re.sub(r"\W", "_", page)
        for number, program in enumerate(blocks(page, "python"), 1):
            if "from celery" in program.text:
                continue  # it only configures Celery, which has no annotations

            named = re.match(r"# (\S+\.py)\n", program.text)
            name = named[1] if named else f"program_{number}.py"
            ending = UNTYPED_LIBRARY if "from apscheduler" in program.text else ""
            programs[f"{folder}/{name}"] = program.text + ending
    return programs


@pytest.fixture(scope="module")
def errors(tmp_path_factory: pytest.TempPathFactory) -> dict[str, list[str]]:
    """pyright's messages for each file. One run checks all files, because its start is slow."""
    pytest.importorskip("pyright")
    programs = {**guide_programs(), "right/program.py": TYPES}
    for name, (statement, _) in MISTAKES.items():
        programs[f"wrong/{name}.py"] = f"from typing import Literal\nimport raftudp\n{statement}\n"

    directory = tmp_path_factory.mktemp("programs").resolve()
    for name, program in programs.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(program)
    folders = sorted({name.partition("/")[0] for name in programs})
    settings = {
        "typeCheckingMode": "strict",
        "extraPaths": [*folders, str(ROOT), str(ROOT / "shell")],
    }
    (directory / "pyrightconfig.json").write_text(json.dumps(settings))

    # Without `--outputjson`, the command asks the internet for a newer version.
    command = [sys.executable, "-m", "pyright", "--outputjson", "--pythonpath", sys.executable]
    checked = run_program(command, cwd=directory, timeout=300)
    assert checked.stdout, checked.stderr
    report = json.loads(checked.stdout)
    assert report["summary"]["filesAnalyzed"] == len(programs)

    found: dict[str, list[str]] = {name: [] for name in programs}
    for error in report["generalDiagnostics"]:
        name = str(Path(error["file"]).relative_to(directory))
        found[name].append(f"line {error['range']['start']['line'] + 1}: {error['message']}")
    return found


def test_pyright_finds_the_mistakes_and_nothing_else(errors: dict[str, list[str]]) -> None:
    """It is one test, because each worker of pytest-xdist would run pyright again."""
    assert "guides_python_asyncio_md/service.py" in errors
    failing = {name: found for name, found in errors.items() if found}
    assert {name: found for name, found in failing.items() if not name.startswith("wrong/")} == {}

    for name, (_, expected) in MISTAKES.items():
        assert expected in "\n".join(errors[f"wrong/{name}.py"]), name
