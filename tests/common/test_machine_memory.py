"""The memory that a replica may use, from the files of the kernel."""

from pathlib import Path

import pytest

from raftudp.common.machine_memory import (
    default_data_bytes_maximum,
    free_in_container,
    memory_maximum,
)
from raftudp.core.store.keys.history import default_history_bytes
from raftudp.limits import MIB


def tree(root: Path, files: dict[str, str]) -> Path:
    """Write these files below `root`."""
    for name, text in files.items():
        path = root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
    return root


@pytest.mark.parametrize(
    ("files", "limit_mib"),
    [
        (
            {"proc/self/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": f"{64 * MIB}\n"},
            64,
        ),
        (
            {
                "proc/self/cgroup": "0::/pods/one/main\n",
                "sys/fs/cgroup/pods/memory.max": "max\n",
                "sys/fs/cgroup/pods/one/memory.max": f"{32 * MIB}\n",
                "sys/fs/cgroup/pods/one/main/memory.max": f"{48 * MIB}\n",
            },
            32,
        ),
        (
            {
                "proc/self/cgroup": "5:cpu,cpuacct:/docker/1\n4:memory:/docker/1\n0::/\n",
                "sys/fs/cgroup/memory/memory.limit_in_bytes": f"{16 * MIB}\n",
                "sys/fs/cgroup/cpu/docker/1/memory.limit_in_bytes": "1\n",
            },
            16,
        ),
        (
            {
                "proc/self/cgroup": "4:memory:/system.slice\n",
                "sys/fs/cgroup/memory/memory.limit_in_bytes": "9223372036854771712\n",
                "sys/fs/cgroup/memory/system.slice/memory.limit_in_bytes": f"{24 * MIB}\n",
            },
            24,
        ),
    ],
    ids=["version 2", "version 2 with groups above", "version 1 in a container", "version 1"],
)
def test_the_lowest_limit_of_the_control_groups_counts(
    tmp_path: Path, files: dict[str, str], limit_mib: int
) -> None:
    """A container has the limit of its own group and of all above it."""
    assert memory_maximum(tree(tmp_path, files)) == limit_mib * MIB


def test_without_a_limit_the_machine_counts(tmp_path: Path) -> None:
    """There may be no control groups at all."""
    machine = memory_maximum(tmp_path)
    assert machine > 64 * MIB
    files = {"proc/self/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": "max\n"}
    assert memory_maximum(tree(tmp_path, files)) == machine


def test_the_history_fits_too_from_768_mib_on() -> None:
    """Beside program and log, twice the data, and a tenth more for memory that was freed."""
    for memory_mib in (768, 1_024, 16_384, 1_048_576):
        data = default_data_bytes_maximum(memory_mib * MIB)
        assert 150 * MIB + 2.2 * data + default_history_bytes(data) < memory_mib * MIB


def test_twice_the_data_fits_beside_everything_else() -> None:
    """A follower that gets a snapshot has its old data and the new data."""
    for memory_mib in (300, 512, 1_024, 16_384):
        data = default_data_bytes_maximum(memory_mib * MIB)
        assert data >= memory_mib * MIB // 16
        assert 2 * data + 160 * MIB < memory_mib * MIB
    assert default_data_bytes_maximum(128 * MIB) == 8 * MIB


@pytest.mark.parametrize(
    ("group", "limit", "statistics"),
    [
        ("0::/", "memory.max", "anon 30\nfile 60\nanon_thp 2\n"),
        ("4:memory:/", "memory/memory.limit_in_bytes", "cache 60\nrss 1\ntotal_rss 30\n"),
    ],
)
def test_cached_files_count_as_free(
    tmp_path: Path, group: str, limit: str, statistics: str
) -> None:
    """The kernel drops them before it kills a process."""
    assert free_in_container(tmp_path) is None
    path = Path("sys/fs/cgroup", limit)
    files = {str(path): "100", str(path.with_name("memory.stat")): statistics}
    assert free_in_container(tree(tmp_path, {"proc/self/cgroup": group, **files})) == 70


def test_version_1_shows_the_limit_of_a_hidden_group_above(tmp_path: Path) -> None:
    """A container in a task of Amazon ECS sees only its own group, which has no limit."""
    statistics = f"hierarchical_memory_limit {64 * MIB}\ntotal_rss {4 * MIB}\n"
    files = {
        "proc/self/cgroup": "4:memory:/ecs/task/container\n",
        "sys/fs/cgroup/memory/memory.limit_in_bytes": "9223372036854771712\n",
        "sys/fs/cgroup/memory/memory.stat": f"hierarchical_memsw_limit 1\n{statistics}",
    }

    assert memory_maximum(tree(tmp_path, files)) == 64 * MIB
    assert free_in_container(tmp_path) == 60 * MIB
