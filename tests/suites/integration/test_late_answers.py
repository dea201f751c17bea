"""Commands that first have to find a server use their whole timeout for that."""

from pathlib import Path
from unittest.mock import Mock

import pytest

from raftudp import Client, LocalCluster, NotDone
from raftudp.operations.administration.backup_file import verify
from raftudp.operations.administration.command_skipping import skip_command
from tests.suites.integration.backup_commands import backup, where
from tests.suites.integration.replicas import TIMEOUT_S

pytestmark = pytest.mark.local_cluster(replicas=2, keys={"key": ""})


def miss_first_status(cluster: LocalCluster, patch: pytest.MonkeyPatch, names: list[str]) -> None:
    status = Client.status

    def while_paused(client: Client, **options: float) -> object:
        patch.undo()
        for name in names:
            cluster.pause(name)
        reports = status(client, **options)
        for name in names:
            cluster.resume(name)
        return reports

    patch.setattr(Client, "status", while_paused)


@pytest.mark.parametrize("late", [["ss-0"], ["ss-0", "ss-1"]])
def test_a_backup_of_a_member(
    local: LocalCluster, monkeypatch: pytest.MonkeyPatch, tmp_path: Path, late: list[str]
) -> None:
    miss_first_status(local, monkeypatch, late)
    done = backup(tmp_path / "rescued", "--from=ss-0", *where(local))
    assert done.exit_code == 0, done.stderr
    assert verify(tmp_path / "rescued").keys == 1


def test_a_wrong_name_is_refused_without_waiting(local: LocalCluster, tmp_path: Path) -> None:
    done = backup(tmp_path / "rescued", "--from=ss-9", "--timeout=3600", *where(local))
    assert "ss-9 does not answer, only ss-" in done.stderr


def test_a_call_that_names_a_server(local: LocalCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    miss_first_status(local, monkeypatch, local.names)
    assert local.client(timeout=TIMEOUT_S).store("ss-1").name == "ss-1"


def test_skip(local: LocalCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    miss_first_status(local, monkeypatch, local.names)
    with pytest.raises(NotDone, match="no replica has stopped at index 700"):
        skip_command(local.client(), 700, Mock(), timeout=TIMEOUT_S, force=False)
