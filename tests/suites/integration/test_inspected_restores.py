"""`inspect --keys` follows the restores of a cluster with a user's own state machine."""

import json
from pathlib import Path

import pytest

from raftudp import LocalCluster
from tests.suites.integration.backup_commands import answer
from tests.suites.integration.bank_example import BANK
from tests.suites.integration.commands import call

pytestmark = pytest.mark.timeout(180)
FAILING = """

class Bank(Bank):
    def load(self, data):
        if b"unloadable" in data:
            raise ValueError
        super().load(data)
"""


def test_it_shows_the_keys_that_the_cluster_has(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """After a restore, and after one that failed because the class could not load its state."""
    (tmp_path / "bank.py").write_text(BANK + FAILING)
    monkeypatch.chdir(tmp_path)

    def inspected() -> list[str]:
        (manifest,) = (tmp_path / "data").rglob("manifest")
        lines = call("inspect", str(manifest.parent), "--keys", "--json").stdout.splitlines()
        return [one["key"] for one in map(json.loads, lines) if one["kind"] == "key"]

    with (
        LocalCluster(
            1, machine="bank:Bank", directory=tmp_path / "data", has_disks=True
        ) as cluster,
        cluster.client(timeout=30) as client,
    ):
        where = (f"--servers=ss-0={cluster.addresses['ss-0']}", f"--key-file={cluster.key_file}")
        for name in ("good", "unloadable"):
            client.call(f"cash {name} 1")
            client.put(name, "")
            saved = answer(call("backup", str(tmp_path / name), *where, "--json"))
        options = (*where, f"--marker={cluster.marker_file}", f"--yes={saved['cluster_id']}")
        assert call("restore", str(tmp_path / "good"), *options).returncode == 0
        assert inspected() == ["good"]
        assert "can't load" in call("restore", str(tmp_path / "unloadable"), *options).stderr
        client.put("later", "")
        assert inspected() == ["good", "later"]
