"""The guide for systemd removes every file that `raftudp setup` installs."""

import subprocess
from pathlib import Path

from raftudp.operations.systemd.machine_files import MachineSettings, machine_files
from tests.suites.manual import block, unchained

GUIDE = "guides/hosts/systemd.md"


def test_no_file_is_left(tmp_path: Path) -> None:
    """Only the lines with `rm` are run, below a temporary root."""
    wanted = MachineSettings("ss-2", {"ss-2": "10.0.0.3:6000"}, Path("/opt/raftudp/bin"))
    wanted = wanted._replace(may_create_key=True, has_gateway=True, has_etcd=True, has_backups=True)
    others = ["var/lib/raftudp/ss-2/manifest", "var/lib/raftudp-marker/marker", "opt/raftudp/bin/x"]
    others += ["opt/raftudp-0.13.0/bin/x", "opt/raftudp-previous/bin/x"]
    others += ["opt/raftudp-0.15.0/bin/x", "opt/raftudp-before-0.15.0/bin/x"]
    for name in [*machine_files(tmp_path, wanted), *others]:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    http = block(GUIDE, "disable --now raftudp-http").text
    steps = [
        http,
        http.replace("raftudp-http", "raftudp-etcd").replace("http.env", "etcd-api.env"),
        block(GUIDE, "disable --now raftudp-backup").text,
        block(GUIDE, "disable --now raftudp@").text,
        block(GUIDE, "userdel").text,
    ]
    for line in map(str.strip, unchained("\n".join(steps)).splitlines()):
        if line.startswith("rm "):
            subprocess.run(["bash", "-c", line.replace(" /", " ./")], cwd=tmp_path, check=True)
    assert not [path for path in tmp_path.rglob("*") if path.is_file()]
