"""A plugin for `tox -e quick`: without paths, pytest runs the tests of the changed folders."""

import ast
import shutil
import subprocess
from collections.abc import Iterable, Iterator
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[1]
MAIN_PARTS = ("client", "core/consensus", "core/store", "formats/wire", "server/replica", "shell")
SOURCES = ("raftudp", "shell")
QUICK_SUITES = (
    "calls",
    "features",
    "fuzz",
    "performance",
    "reads",
    "real_time",
    "released",
    "repository",
)


def changed_files(root: Path) -> list[str]:
    """The files that differ from the upstream branch or from `main`, with the new ones."""
    if shutil.which("git") is None:
        return []

    def git(*words: str) -> str:
        done = subprocess.run(
            ["git", *words], cwd=root, capture_output=True, text=True, check=False
        )
        return done.stdout.strip()

    base = git("merge-base", "HEAD", "@{upstream}") or git("merge-base", "HEAD", "main") or "HEAD"
    changed = git("diff", "--name-only", "--no-renames", base)
    return changed.splitlines() + git("ls-files", "--others", "--exclude-standard").splitlines()


def folders_for(files: Iterable[str]) -> list[str]:
    """The folders that test these files and their importers. The main parts if no file is given."""
    paths = [Path(file) for file in files]
    paths += importers_of(paths)
    names = {name for path in paths for name in _names_for(path)} or set(MAIN_PARTS)
    if "client" in names and paths:
        names.add("suites/real_time/client")
    # Only these tests show that a queue or a command works with real replicas.
    if not paths or any(path.parts[0] in SOURCES and path.suffix != ".md" for path in paths):
        names.add("suites/features")
    # A change of a docstring, an option or a metric can outdate a generated page.
    names.add("suites/repository/test_generated.py")
    return sorted(f"tests/{name}" for name in names if str(Path(name).parent) not in names)


def importers_of(files: Iterable[Path]) -> list[Path]:
    """The source files that import one of these directly."""
    modules = {_module_of(file) for file in files if file.suffix == ".py"}
    last_names = {module.rpartition(".")[2] for module in modules}
    texts = {
        path: path.read_text("utf-8") for top in SOURCES for path in ROOT.glob(f"{top}/**/*.py")
    }
    return [
        path.relative_to(ROOT)
        for path, text in texts.items()
        if any(name in text for name in last_names)  # parsing all files would take seconds
        and not modules.isdisjoint(_imports_in(text))
    ]


def _module_of(file: Path) -> str:
    return ".".join(file.with_suffix("").parts).removeprefix("shell.").removesuffix(".__init__")


def _imports_in(source: str) -> Iterator[str]:
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module:
            yield node.module
            yield from (f"{node.module}.{alias.name}" for alias in node.names)


def _names_for(file: Path) -> Iterable[str]:
    match file.parts:
        case _ if file.suffix == ".md":
            pass
        case ("shell", *_):
            return ["shell"]
        case ("tests", "suites", suite, *_):
            if suite in QUICK_SUITES:
                return [f"suites/{suite}"]
        case ("raftudp" | "tests", group, folder, *_) if (
            ROOT / "tests" / group / folder / "__init__.py"
        ).exists():
            return [f"{group}/{folder}"]
        case ("raftudp" | "tests", folder, *_):
            return [folder] if (ROOT / "tests" / folder).is_dir() else MAIN_PARTS
    return ["suites/repository"]


def pytest_configure(config: pytest.Config) -> None:
    if config.args_source is not pytest.Config.ArgsSource.ARGS:
        config.args = folders_for(changed_files(ROOT))


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Run the changed files first. The tests of a file keep their order."""
    changed = {ROOT / file for file in changed_files(ROOT)}
    items.sort(key=lambda item: item.path not in changed)


def pytest_report_header(config: pytest.Config) -> str:
    return f"selected: {' '.join(config.args)}"
