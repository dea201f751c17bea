"""tox.ini and `.ci/run` leave out no test, and use the versions that they claim."""

import re
import shlex
import subprocess
import sys
import tomllib
from configparser import ConfigParser
from pathlib import Path

import pytest

from tests.changed_folders import folders_for
from tests.suites.repository.files import ROOT

PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())
TOX = ConfigParser(interpolation=None)
TOX.read(ROOT / "tox.ini")
SCRIPT = re.sub(r"(?m)^ *#.*", "", (ROOT / ".ci/run").read_text())


def test_each_test_outside_of_the_default_folders_is_named() -> None:
    skipped = PROJECT["tool"]["pytest"]["ini_options"]["norecursedirs"]
    commands = [TOX["common"]["integration"], TOX["testenv:model"]["commands"], SCRIPT]
    named = [ROOT / path for path in re.findall(r"tests/suites/[\w/.]+", " ".join(commands))]
    files = [path for folder in skipped for path in (ROOT / "tests").glob(f"{folder}/**/test_*.py")]
    assert files
    assert [path for path in files if not any(map(path.is_relative_to, named))] == []


def test_the_mark_every_python_is_only_where_its_environments_look() -> None:
    """The other environments leave these tests out."""
    named = [ROOT / path for path in TOX["common"]["every_python"].split()]
    files = (ROOT / "tests").rglob("test_*.py")
    marked = [path for path in files if re.search(r"mark\.every_python", path.read_text())]
    assert marked
    assert [path for path in marked if not any(map(path.is_relative_to, named))] == []


def pytest_commands() -> list[str]:
    """The lines of tox.ini that run pytest, with the values of `[common]` filled in."""
    text = "\n".join(section.get("commands", "") for section in TOX.values())
    text = re.sub(r"{\[common](\w+)}", lambda found: TOX["common"][found[1]], text)
    return [line for line in text.splitlines() if " -m pytest " in line]


@pytest.mark.parametrize("command", pytest_commands())
def test_an_option_keeps_the_selection_and_a_path_replaces_it(command: str) -> None:
    words = shlex.split(re.sub(r"--ignore \S+", "", command))

    assert words[-1] == "{posargs}"
    assert [word for word in words if word.startswith("tests/") or word == "tests"] == []


def test_the_default_marks_apply_only_without_a_path() -> None:
    file = "tests/core/consensus/test_stop_permission.py"
    command = [sys.executable, "-m", "pytest", "--collect-only", "-p", "no:cacheprovider"]
    command += ["-o", f"testpaths={file}", "-o", "default_marks=every_python"]

    with_option = subprocess.call([*command, "-x"], cwd=ROOT)
    with_path = subprocess.call([*command, file], cwd=ROOT)

    assert with_option == pytest.ExitCode.NO_TESTS_COLLECTED
    assert with_path == pytest.ExitCode.OK


@pytest.mark.parametrize(("tier", "workflow"), [("push", "test"), ("release", "scheduled")])
def test_a_workflow_runs_each_stage(tier: str, workflow: str) -> None:
    (stages,) = re.findall(rf"(?m)^{tier}=\((.+)\)", SCRIPT)
    text = (ROOT / f".github/workflows/{workflow}.yaml").read_text()
    (jobs,) = re.findall(r"stage: \[(.+)]", text)
    assert sorted(jobs.split(", ")) == sorted(stages.split())


def test_each_environment_has_the_pip_that_installs_into_it() -> None:
    """A plugin of the user's tox, such as tox-uv, can change the default runner."""
    runners = {name: TOX[name]["runner"] for name in TOX if "runner" in TOX[name]}
    assert " -m pip " in TOX["testenv"]["install_command"]
    assert runners == {"testenv": "virtualenv"}


def test_all_files_agree_on_the_versions_of_python() -> None:
    versions = (ROOT / ".python-version").read_text().split()
    lowest, main = versions
    environments = re.findall(r"py3(\d+)", TOX["tox"]["env_list"])
    commands = re.findall(r"(?m)^(\S+) -m venv", (ROOT / "README.md").read_text())
    workflows = "".join(map(Path.read_text, ROOT.glob(".github/workflows/*.yaml")))

    assert PROJECT["project"]["requires-python"] == f">={lowest}"
    assert PROJECT["tool"]["mypy"]["python_version"] == lowest
    assert [f"3.{minor}" for minor in environments] == versions
    assert commands == [f"python{main}"] * 2  # under pyenv, `python3` is the lowest version
    assert set(re.findall(r'python(?::|-version: ")([\d.]+)', workflows)) == {main}


def test_a_quick_run_has_the_folders_of_direct_importers() -> None:
    folders = folders_for(["raftudp/client/inspection/status_fields.py"])
    assert "tests/shell" in folders and "tests/core/consensus" not in folders
    assert "tests/suites/repository/test_generated.py" in folders


def test_the_build_hook_refuses_what_the_metadata_refuses() -> None:
    hook = (ROOT / "raftudp/build_hook.py").read_text()
    minimum = re.search(r"^PYTHON_MINIMUM = \((\d+), (\d+)\)$", hook, re.MULTILINE)
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]

    assert minimum and project["requires-python"] == f">={minimum[1]}.{minimum[2]}"
