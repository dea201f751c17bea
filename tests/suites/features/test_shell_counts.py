"""`ls --count` lets the leader count, and agrees with the keys that `ls --keys` prints."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from raftudp import Client
from raftudp.client.results import Listing
from raftudp.core.store.keys.commands import Compact
from raftudp.formats.wire.keys import application_key_text
from raftudp.limits import LOCK_PREFIX, SYSTEM_PREFIX
from tests.suites.integration.captured_shell import Captured, Shell
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster, execute

OWN_KEYS = (LOCK_PREFIX + b"counted", SYSTEM_PREFIX + b"counted")
PREFIXES = ("''", "a/", "a/*", "none", "r", "raftudp/", "raftudp/lock/", "raftudp/system/")


@pytest.fixture
def client(other: Client) -> Iterator[Client]:
    """A client of a store with three ordinary keys, a lock and a system key."""
    other.transact(put=dict.fromkeys((b"a/1", b"a/2", b"rest", *OWN_KEYS), b"1"))
    yield other
    other.transact(delete=OWN_KEYS)


def check_count(shell: Shell, arguments: str) -> None:
    """The count has the revision and the hints of the list."""
    listed = shell.json(f"ls {arguments} --keys")
    count = len(listed.pop("items"))
    assert shell.json(f"ls {arguments} --count") == {**listed, "count": count}

    shell(f"ls {arguments} --keys")
    hints = shell.errors
    assert shell(f"ls {arguments} --count") == f"{count}\n"
    assert shell.errors == hints


def check_error(shell: Shell, arguments: str) -> None:
    listed = shell.json(f"ls {arguments} --keys", status=1)
    assert shell.json(f"ls {arguments} --count", status=1) == listed


@pytest.mark.parametrize("prefix", PREFIXES)
def test_the_count_is_that_of_the_list(client: Client, capsys: Captured, prefix: str) -> None:
    shell = Shell(client, capsys)
    check_count(shell, prefix)

    earlier = client.put("a/3", "1").revision
    client.transact(delete=(b"a/1", b"rest", *OWN_KEYS))
    check_count(shell, f"{prefix} --revision {earlier}")


def test_the_errors_are_those_of_the_list(
    real: RealCluster, client: Client, capsys: Captured, tmp_path: Path
) -> None:
    earlier = client.put("a/3", "1").revision
    latest = client.put("a/3", "2").revision
    execute(client, [Compact(latest)])
    check_error(Shell(client, capsys), f"a/ --revision {earlier}")
    check_error(Shell(client, capsys), f"a/ --revision {latest + 1_000}")

    key_file = tmp_path / "key"
    key_file.write_text(application_key_text(real.key_file.read_text()))
    with Client(real.servers, key_file=key_file, timeout=TIMEOUT_S) as application:
        check_count(Shell(application, capsys), "''")
        check_error(Shell(application, capsys), "raftudp/system/")


def test_one_key_is_read_and_its_revision_is_counted(
    client: Client, capsys: Captured, monkeypatch: pytest.MonkeyPatch
) -> None:
    read_page = client.read_page
    pages: list[Listing] = []

    def read_and_change(*arguments: Any, **options: Any) -> Listing:
        pages.append(read_page(*arguments, **options))
        client.transact(delete=(b"a/1", *OWN_KEYS))
        return pages[-1]

    monkeypatch.setattr(client, "read_page", read_and_change)
    counted = Shell(client, capsys).json("ls --count")

    assert [len(page.items) for page in pages] == [1]
    assert (counted["count"], counted["revision"]) == (4, pages[0].revision)
