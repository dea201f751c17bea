"""The examples of the manual pass a user's type checker, with raftudp as it is installed."""

import re
import subprocess
import sys
import sysconfig
import venv
from pathlib import Path
from zipfile import ZipFile

import pytest

from raftudp import Client
from tests.child_programs import run_program
from tests.suites.manual import DOCS, blocks

pytestmark = pytest.mark.thorough
ROOT = Path(__file__).resolve().parents[3]
OTHER_PACKAGES = re.compile(
    r"(?m)^(from|import) (apscheduler|celery|django|fastapi|flask|pytest|webshop)\b"
)
"""The user's environment does not have these."""


@pytest.fixture(scope="module")
def user_python(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The interpreter of a new environment that has the built wheel, and not this checkout."""
    directory = tmp_path_factory.mktemp("user")
    build = [sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", str(directory)]
    subprocess.run(build, cwd=ROOT, check=True, capture_output=True)
    environment = directory / "environment"
    venv.create(environment, symlinks=True)
    places = {"base": str(environment), "platbase": str(environment)}
    (wheel,) = directory.glob("*.whl")
    with ZipFile(wheel) as packed:
        packed.extractall(sysconfig.get_path("purelib", "venv", places))
    return environment / "bin" / "python"


def errors_in(examples: dict[str, str], user_python: Path, directory: Path) -> str:
    """What `mypy --strict` says of these programs in the user's environment; '' if nothing."""
    for name, example in examples.items():
        (directory / f"{name}.py").write_text(example)
    check = [sys.executable, "-m", "mypy", "--strict", "--python-executable", str(user_python)]
    shared_cache = user_python.parent / "cache"  # so raftudp itself is analysed only once
    checked = run_program(
        [*check, f"--cache-dir={shared_cache}", "--no-error-summary", "."], cwd=directory
    )
    return checked.stdout + checked.stderr


def test_the_examples_pass_a_strict_type_checker(user_python: Path, tmp_path: Path) -> None:
    """As they stand: a user who copies one gets no error."""
    examples = {
        re.sub(r"\W", "_", f"{page.relative_to(ROOT)}_{number}"): example.text
        for page in (ROOT / "README.md", *DOCS.rglob("*.md"))
        for number, example in enumerate(blocks(page, "python"), 1)
        if not OTHER_PACKAGES.search(example.text)
    }
    assert examples
    assert errors_in(examples, user_python, tmp_path) == ""


def test_the_shell_is_typed_too(user_python: Path, tmp_path: Path) -> None:
    """Both packages of the wheel say that they have types."""
    assert errors_in({"shell": "import raftudp_shell.program.options"}, user_python, tmp_path) == ""


ASYNC_LEASE = """
from typing import assert_type
from raftudp import AsyncClient, AsyncLease, LeaseInfo

async def hold(client: AsyncClient) -> None:
    async with client.lease(ttl=10) as lease:
        assert_type(lease, AsyncLease)
        assert_type(await client.lease_info(lease), LeaseInfo)
        await client.put("a", "1", lease=await client.grant_lease(5))
        await client.put("a", "1", lease="1f")
        await lease.lost.wait()
"""


def test_leases_are_typed_for_asyncio_too(user_python: Path, tmp_path: Path) -> None:
    """The only error is an ID as text."""
    (error,) = errors_in({"lease": ASYNC_LEASE}, user_python, tmp_path).splitlines()
    assert '"lease" to "put" of "AsyncMethods" has incompatible type "str"' in error


VIEWS = """
from typing import Literal, assert_type
from raftudp import AsyncClient, AsyncJobQueue, AsyncTypedView, Client, Held, JobQueue, TypedView

def generic[T](client: Client, other: AsyncClient, kind: type[T]) -> None:
    assert_type(client.view("v/", kind), TypedView[T])
    assert_type(client.queue("q/", kind), JobQueue[T])
    assert_type(other.view("v/", kind), AsyncTypedView[T])
    assert_type(other.queue("q/", kind), AsyncJobQueue[T])

async def use(client: Client, other: AsyncClient) -> None:
    numbers, lists = client.view("n/", int), other.view("l/", list[str])
    assert_type(client.view("e/", int | str), TypedView[int | str])
    assert_type(client.queue("q/", Literal["on", "off"]), JobQueue[Literal["on", "off"]])
    assert_type(other.view("v/", Literal["on", "off"]), AsyncTypedView[Literal["on", "off"]])
    assert_type(other.queue("q/", int | None), AsyncJobQueue[int | None])
    assert_type(numbers.get("a"), int | None)
    assert_type(numbers.decode(b"1"), int)
    assert_type(lists.decode(b"[]"), list[str])
    assert_type(numbers.update("a", lambda old: (old or 0) + 1), int)
    assert_type(numbers.update("a", lambda old: old), int | None)
    assert_type(numbers.mirror().get("a", 0), int)
    assert_type(next(numbers.watch()).value, int | None)
    assert_type(await lists.get("a", []), list[str])
    assert_type((await lists.mirror())["a"], list[str])
    assert_type(client.mirror().get("a"), bytes | None)
    assert_type(client.lock("a").held, Held)
    client.queue("q/", int).work(lambda job: assert_type(job.value, int))
    numbers.put("a", "1")
"""


def test_views_and_queues_have_their_type(user_python: Path, tmp_path: Path) -> None:
    """The only error is text for a number."""
    (error,) = errors_in({"views": VIEWS}, user_python, tmp_path).splitlines()
    assert '"put" of "TypedView" has incompatible type "str"' in error


def test_a_misspelt_import_is_an_error(user_python: Path, tmp_path: Path) -> None:
    program = "from raftudp import OutcomeUnknown, OutcomeUnkown"
    (error,) = errors_in({"misspelt": program}, user_python, tmp_path).splitlines()
    assert 'has no attribute "OutcomeUnkown"' in error


SUBCLASSES = """
from typing import assert_type
from raftudp import AsyncClient, Client, LocalCluster

class Own(AsyncClient): ...
class OwnCluster(LocalCluster): ...

async def use(client: Client) -> None:
    client.begin_anew()
    assert_type(client.advance_revision(5, timeout=1), int)
    async with Own() as own:
        assert_type(own, Own).begin_anew()
    with OwnCluster() as cluster:
        assert_type(cluster, OwnCluster)
"""


def test_all_methods_and_subclasses_are_typed(user_python: Path, tmp_path: Path) -> None:
    """No method exists only at run time, and a block keeps the type of a subclass."""
    names = "".join(f"Client.{name}\n" for name in dir(Client) if name[0] != "_")
    assert errors_in({"subclasses": SUBCLASSES + names}, user_python, tmp_path) == ""
