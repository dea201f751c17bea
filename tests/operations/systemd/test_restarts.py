"""Each installed service starts again by itself, however long the cause of a failure lasts."""

import re
from pathlib import Path

import pytest

from raftudp.operations.systemd.machine_files import UNITS, machine_files
from tests.operations.systemd.wanted_setup import WANTED

ALL_PARTS = WANTED._replace(has_gateway=True, has_etcd=True, has_backups=True)


def settings_of(root: Path, unit: str) -> dict[str, str]:
    """The last value of each setting."""
    text = machine_files(root, ALL_PARTS)[f"{UNITS}/{unit}"].text
    return dict(re.findall(r"^(\w+)=(.*)", text, re.MULTILINE))


@pytest.mark.parametrize("name", ["raftudp@", "raftudp-http", "raftudp-etcd"])
def test_systemd_never_gives_up_a_server(tmp_path: Path, name: str) -> None:
    """Also not if a reload ends it while it loads, or if a mount is missing."""
    unit = settings_of(tmp_path, f"{name}.service")
    assert (unit["StartLimitIntervalSec"], unit["Restart"]) == ("0", "on-failure")
    assert "SIGHUP" in unit["RestartForceExitStatus"]
    assert unit["OnFailure"] == "raftudp-retry@%N.service"
    assert settings_of(tmp_path, "raftudp-retry@.service")["PartOf"] == "%i.service"


def test_a_failed_backup_is_repeated(tmp_path: Path) -> None:
    backup = settings_of(tmp_path, "raftudp-backup.service")
    retry = settings_of(tmp_path, backup["OnFailure"])
    assert (retry["StartLimitIntervalSec"], retry["Restart"]) == ("0", "on-failure")
    assert "raftudp-backup.timer" in retry["PartOf"]
