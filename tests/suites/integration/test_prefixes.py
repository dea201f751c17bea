"""`du` measures prefixes, and `export --from` brings one back."""

import json
from pathlib import Path

import pytest

from raftudp import LocalCluster
from raftudp.limits import KEY_MEMORY_BYTES
from tests.suites.integration.backup_commands import backup, where
from tests.suites.integration.commands import call
from tests.suites.integration.replicas import TIMEOUT_S

FLAT = {b"id_%04d" % number: b"" for number in range(1_500)}
OTHERS = {
    b"/registry/pods/a": bytes(9_000),
    b"app/a/1": bytes(3_000),
    b"app/\xff": bytes(2_000),
    b"raftudp/system/x": bytes(1_000),
    b"user:1": b"",
    b"user:2": b"",
}

pytestmark = [pytest.mark.timeout(180), pytest.mark.local_cluster(replicas=1, keys=FLAT | OTHERS)]


def test_du(local: LocalCluster) -> None:
    """The largest come first, a prefix can span pages, and the total has all keys."""
    lines = ("du --count 4", "du app/", "du id --length 2", "du --separators _ --count 1", "du no")
    lines += ("du --count 0", "d absent")
    done = call("shell", *where(local), "--json", "--keep-going", *(f"-c{x}" for x in lines))
    *results, wrong, deleted = map(json.loads, done.stdout.splitlines())
    assert [[(one["prefix"], one["keys"]) for one in each["prefixes"]] for each in results] == [
        [("/registry/", 1), ("app/", 2), ("raftudp/", 1), ("user:", 2)],
        [("app/a/", 1), ({"base64": "YXBwL/8="}, 1)],
        [("id_0", 1_000), ("id_1", 500)],
        [("id_", 1_500)],
        [],
    ]
    sizes = [len(key + value) + KEY_MEMORY_BYTES for key, value in (FLAT | OTHERS).items()]
    assert (results[0]["data_memory_bytes"], results[0]["others"]["keys"]) == (sum(sizes), 1_500)
    assert wrong.keys() == {*results[0], "error"} and deleted["operation"] == "delete"
    text = call("du", *where(local))
    assert text.stdout.split()[-2:] == ["1,506", "(total)"] and "--separators" in text.stderr


def test_one_prefix_comes_back(local: LocalCluster, tmp_path: Path) -> None:
    """Later changes of other keys stay."""
    client = local.client(timeout=TIMEOUT_S)
    saved = tmp_path / "monday"
    keys = tmp_path / "keys"
    client.put("later", "1")
    backup(saved, *where(local))
    client.delete_prefix("app/")
    client.delete("later")
    lines = (f"export app/ --from {saved} --file {keys}", f"import {keys} --yes")
    assert call("shell", *where(local), *(f"-c{line}" for line in lines)).returncode == 0
    assert {item.key: item.value for item in client.list()} == FLAT | OTHERS
