"""The result of the tests does not depend on the user's settings, machine or library versions."""

import os
import sys
import warnings
from pathlib import Path

import pytest

from tests.child_programs import run_program
from tests.machine import workers_maximum
from tests.suites.repository.files import ROOT

GIB = 2**30


def test_the_user_s_variables_are_gone_before_the_first_import(tmp_path: Path) -> None:
    removed = ["FORCE_COLOR", "COLUMNS", "RAFTUDP_TIMEOUT", "KUBERNETES_SERVICE_HOST", "http_proxy"]
    kept = ["RAFTUDP_TEST_SEED", "ETCD_SEEDS"]
    (tmp_path / "a b").mkdir()
    (tmp_path / "conftest.py").write_text(
        "import os, sys; print(*os.environ, *sys.modules); print(os.environ['TMPDIR'])"
    )
    done = run_program(
        [sys.executable, "-m", "pytest", "-s", "-c", ROOT / "pyproject.toml", "--help", tmp_path],
        env=os.environ | dict.fromkeys(removed + kept, "1") | {"TMPDIR": str(tmp_path / "a b")},
        check=True,
    )
    seen, temporary, *_ = map(str.split, done.stdout.splitlines())
    assert len(temporary) == 1
    assert [name for name in (*removed, *kept, "raftudp", "structlog") if name in seen] == kept


@pytest.mark.parametrize("kind", [DeprecationWarning, FutureWarning, UserWarning])
def test_a_deprecation_inside_another_package_is_only_reported(kind: type[Warning]) -> None:
    with warnings.catch_warnings(record=True) as reported:
        warnings.warn_explicit("old", kind, "file.py", 1, module="rich.console")
    assert [one.category for one in reported] == [kind]


@pytest.mark.parametrize(
    ("kind", "module"),
    [
        (DeprecationWarning, "raftudp.client.calls"),
        (UserWarning, "raftudp_shell.shell"),
        (FutureWarning, "tests.marks"),
        (ResourceWarning, "asyncio.base_events"),
        (RuntimeWarning, "asyncio.events"),
        (pytest.PytestUnraisableExceptionWarning, "pluggy"),
        (pytest.PytestUnhandledThreadExceptionWarning, "pluggy"),
    ],
)
def test_own_warnings_and_unclosed_resources_are_errors(kind: type[Warning], module: str) -> None:
    with pytest.raises(kind):
        warnings.warn_explicit("wrong", kind, "file.py", 1, module=module)


@pytest.mark.parametrize(
    ("files", "workers"),
    [
        ({"cpu.max": "max 100000", "memory.max": "max"}, 8),
        ({"job/cpu.max": "150000 100000"}, 2),
        ({"cpu/cpu.cfs_quota_us": "300000", "cpu/cpu.cfs_period_us": "100000"}, 3),
        ({"cpu/cpu.cfs_quota_us": "-1", "cpu/cpu.cfs_period_us": "100000"}, 8),
        ({"memory.max": 4 * GIB}, 4),
        ({"memory.max": GIB // 2}, 1),
    ],
)
def test_the_workers_fit_into_a_container_on_a_large_machine(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, files: dict[str, object], workers: int
) -> None:
    monkeypatch.setattr(os, "sysconf", {"SC_PAGE_SIZE": GIB, "SC_PHYS_PAGES": 512}.get)
    texts = {f"sys/fs/cgroup/{name}": text for name, text in files.items()}
    for name, text in {**texts, "proc/self/cgroup": "1:cpu,cpuacct:/job\n0::/job"}.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{text}\n")
    assert workers_maximum(tmp_path) == workers


def test_the_automatic_number_of_workers_is_capped(
    pytestconfig: pytest.Config, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PYTEST_XDIST_AUTO_NUM_WORKERS", "128")
    workers = pytestconfig.hook.pytest_xdist_auto_num_workers(config=pytestconfig)
    assert workers == workers_maximum()
