"""`export --from` reads a backup or a snapshot of etcd, and needs no cluster."""

import io
import json
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from raftudp.core.store.keys.items import Item
from raftudp.core.store.keys.slices import TtlsSlice
from raftudp.operations.administration.backup_file import BackupWriter
from raftudp.operations.administration.backup_places import NewFile
from raftudp_shell.program import shell_program
from tests.operations.administration import etcd_files
from tests.operations.administration.backup_source import stream

type Export = Callable[..., tuple[object, list[object], str]]
KEYS = (b"app/a", b"app/\xff", b"other", b"raftudp/lock/x", b"raftudp/system/x")
APP = ["app/a", {"base64": "YXBwL/8="}]


def key_of(line: str) -> object:
    entry = json.loads(line)
    return (entry["key"], "expires") if entry.get("expires") else entry.get("key")


@pytest.fixture
def export(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> Export:
    """Runs it beside the file `backup`. Returns exit status, printed keys and standard error."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.delattr(shell_program, "connect")
    writer = BackupWriter(NewFile(Path("backup")))
    ttl = TtlsSlice(0, [b"other"], [(3).to_bytes(8) + (60_000).to_bytes(8)])
    writer.write(stream(held=[Item(key, b"v", 3) for key in KEYS], leases=[ttl]))
    writer.finish()

    def run(*words: str) -> tuple[object, list[object], str]:
        with pytest.raises(SystemExit) as ended:
            shell_program.main.main(["export", *words])

        out, errors = capsys.readouterr()
        return ended.value.code, list(map(key_of, out.splitlines())), errors

    return run


def test_a_backup(export: Export, monkeypatch: pytest.MonkeyPatch) -> None:
    """Locks and the keys of the system are left out, and times to live are marked."""
    assert export("app/", "--from", "backup") == (0, APP, "keys at revision 9\n")
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(Path("backup").read_bytes())))
    assert export("--from", "-")[1] == [*APP, ("other", "expires")]


def test_the_variable_for_json_applies(export: Export, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("RAFTUDP_JSON", "1")

    assert export("--from", "missing")[:2] == (1, [None])


def test_expiring_keys_before_the_prefix_hide_none_in_it(export: Export) -> None:
    keys = [b"a", b"b", b"c/1", b"c/2"]
    ttls = TtlsSlice(0, keys[:3], [(3).to_bytes(8) + (60_000).to_bytes(8)] * 3)
    writer = BackupWriter(NewFile(Path("timed")))
    writer.write(stream(held=[Item(key, b"v", 3) for key in keys], leases=[ttls]))
    writer.finish()

    assert export("c/", "--from", "timed", "--skip-expiring")[:2] == (0, ["c/2"])


def test_a_file_of_etcd(export: Export) -> None:
    """Only the latest state is exported."""
    changes = [etcd_files.put(2, b"app/a", lease=7), etcd_files.put(3, b"app/b")]
    changes += [etcd_files.deletion(4, b"app/b"), etcd_files.put(5, b"other")]
    leases = {b"lease": [etcd_files.lease_record(7, 60)]}
    Path("db").write_bytes(etcd_files.member_file(changes, leases))
    status, keys, errors = export("app/", "--from", "db", "--strip-prefix")
    assert (status, keys) == (0, [("a", "expires")])
    assert "may lack the latest writes" in errors


def test_keys_that_expire_are_skipped_on_request(export: Export) -> None:
    changes = [etcd_files.put(2, b"leased", lease=7), etcd_files.put(3, b"permanent")]
    leases = {b"lease": [etcd_files.lease_record(7, 60)]}
    Path("db").write_bytes(etcd_files.member_file(changes, leases))

    assert export("--from", "backup", "--skip-expiring") == (0, APP, "keys at revision 9\n")
    assert export("--from", "db", "--skip-expiring")[:2] == (0, ["permanent"])


@pytest.mark.parametrize("end", [b"", b"??"])
def test_damage_behind_the_keys(export: Export, end: bytes) -> None:
    """No key is printed, and no file appears."""
    Path("backup").write_bytes(Path("backup").read_bytes()[:-2] + end)
    assert export("app/", "--from", "backup")[:2] == (1, [])
    assert export("--from", "backup", "--file", "keys", "--json")[:2] == (1, [None])
    assert [path.name for path in Path().iterdir()] == ["backup"]


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("--from backup --file ./backup --yes", "is the backup itself"),
        ("--from backup --revision 3", "only one revision"),
        ("raftudp/system/ --from backup", "are not shown"),
        ("--from missing", "missing can't be read"),
        ("--from missing --file backup", "add --yes"),
    ],
)
def test_mistakes(export: Export, line: str, error: str) -> None:
    """Each has a clear error."""
    status, keys, errors = export(*line.split())
    assert status and not keys and error in errors
