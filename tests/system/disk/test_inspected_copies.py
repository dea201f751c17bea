"""`raftudp inspect` judges a copy of a data directory as a start does."""

import json
import shutil
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from raftudp.cli.inspect import inspect_command
from raftudp.core.consensus.outputs import Outputs
from raftudp.errors import ConfigurationError
from raftudp.system.disk.files import RealFiles
from tests.system.disk.written_instance import (
    adopt,
    command,
    contents,
    created,
    started,
    write,
)


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    """An instance with a snapshot and a few entries."""
    path = tmp_path / "data"
    with created(path) as log:
        for index in range(2, 8):
            write(log, Outputs(first_index=index, entries=[command(1, b"secret")]))
        adopt(RealFiles(path), log, 5)
    return path


def inspect(path: Path, *options: str) -> Result:
    return CliRunner().invoke(inspect_command, [str(path), *options])


@pytest.mark.parametrize(
    ("has_later_write", "problem"), [(True, "has later writes"), (False, "is still in use")]
)
def test_a_live_copy_is_reported_as_at_a_start(
    directory: Path, has_later_write: bool, problem: str
) -> None:
    copy = directory.with_name("copy")
    with started(directory) as recovery:
        shutil.copytree(directory, copy)
        if has_later_write:
            write(recovery.log, Outputs(first_index=8, entries=[command(1, b"later")]))
        before = contents(copy)

        done = inspect(copy)
        whole = json.loads(inspect(copy, "--json").stdout.splitlines()[0])

        assert inspect(directory).exit_code == 0
        with pytest.raises(ConfigurationError, match=problem) as raised, started(copy):
            pass

    assert done.exit_code == 1 and f"next start   refused: {raised.value}" in done.output
    assert (whole["at_a_start"], whole["refusal"]) == ("refused", str(raised.value))
    assert contents(copy) == before


@pytest.mark.parametrize("is_needed", [False, True])
def test_a_segment_of_the_first_of_two_passes_is_damage_only_if_a_start_keeps_it(
    directory: Path, is_needed: bool
) -> None:
    """`rsync -a` leaves the unfinished copy of a segment that the replica has deleted since."""
    copy = directory.with_name("copy")
    with started(directory) as recovery:
        shutil.copytree(directory, copy)
        unfinished = max(copy.glob("log-*"))
        content = unfinished.read_bytes()
        write(recovery.log, Outputs(first_index=8, entries=[command(1, b"later")]))
        adopt(RealFiles(directory), recovery.log, 8)
    with started(directory) as recovery:
        write(recovery.log, Outputs(first_index=9, entries=[command(1, b"later")]))
        if not is_needed:
            adopt(RealFiles(directory), recovery.log, 9)
    assert (directory / unfinished.name).exists() == is_needed
    shutil.copytree(directory, copy, dirs_exist_ok=True)
    unfinished.write_bytes(content)

    done = inspect(copy)

    assert done.exit_code == (1 if is_needed else 0), done.output
    assert "continues with this data" in done.output
    with started(copy) as recovery:
        assert recovery.damage is None
    assert unfinished.exists() == is_needed
