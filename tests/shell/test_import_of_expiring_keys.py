"""A key that a file marks as expiring is imported only with `--permanent`."""

from pathlib import Path
from unittest.mock import ANY

import pytest

from raftudp import Client
from raftudp_shell.printing.command_results import ExitStatus
from tests.shell.running import Captured, printed, printed_json, run

LEASED = '{"key":"YQ==","create_revision":2,"mod_revision":2,"value":"MQ==","lease":7}'
PERMANENT = '{"key":"Yg==","create_revision":3,"mod_revision":3,"value":"Mg=="}'
MARKED_LINE = '{"key": "a", "value": "1", "expires": true}\n'
PLAIN_LINE = '{"key": "b", "value": "2"}\n'
FILES = {
    "jsonl": MARKED_LINE + PLAIN_LINE,
    "the items of ls --json": (
        '{"key": "a", "value": "1", "lease": "000000000000001f"}\n'
        '{"key": "b", "value": "2", "lease": null}\n'
    ),
    "etcdctl": f'{{"header":{{"revision":3}},"kvs":[{LEASED},{PERMANENT}],"count":2}}',
    "etcd over HTTP": (
        '{"header":{},"kvs":[{"key":"YQ==","value":"MQ==","lease":"7"},'
        '{"key":"Yg==","value":"Mg==","lease":"0"}]}'
    ),
    "a list of etcd's entries": f"[{LEASED},{PERMANENT}]",
    "etcd's entries after jq": f'{LEASED}\n{{"lease":null,"key":"Yg==","value":"Mg=="}}',
}
"""In each file, the key a expires and has the value 1. The key b is permanent, and has 2."""


@pytest.fixture(autouse=True)
def _in_own_directory(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.chdir(tmp_path)


def stored(client: Client) -> dict[str, str]:
    return {item.key.decode(): item.value.decode() for item in client.list()}


@pytest.mark.parametrize("name", FILES)
def test_a_marked_key_needs_an_option(client: Client, capsys: Captured, name: str) -> None:
    Path("keys").write_text(FILES[name])

    for option in ("--yes", "--dry-run"):
        assert run(client, f"import keys {option}") is ExitStatus.FAILED
        refusal = capsys.readouterr().err
        assert "1 key, such as 'a'" in refusal
        assert "add --skip-expiring" in refusal and "add --permanent" in refusal
    assert stored(client) == {}

    assert run(client, "import keys --yes --skip-expiring") is ExitStatus.DONE
    assert "Left out as expiring: 1 key, such as 'a'." in capsys.readouterr().err
    assert stored(client) == {"b": "2"}

    assert run(client, "import keys --yes --permanent") is ExitStatus.DONE
    assert "Warning: 'a'" not in capsys.readouterr().err
    assert stored(client) == {"a": "1", "b": "2"}
    assert client.lifetime("a") is None


@pytest.mark.parametrize(
    "text", [PERMANENT, '[{"Key": "b", "Flags": 0, "Value": "Mg==", "Session": "adf4238a"}]', "b=2"]
)
@pytest.mark.parametrize("option", ["", "--skip-expiring"])
def test_other_keys_are_imported(client: Client, capsys: Captured, text: str, option: str) -> None:
    """Consul's session is a lock on a key, which usually outlives it."""
    Path("keys").write_text(text)

    assert run(client, f"import keys --yes {option}") is ExitStatus.DONE

    assert "Left out" not in capsys.readouterr().err
    assert stored(client) == {"b": "2"}


@pytest.mark.parametrize("ttl", [None, 600])
@pytest.mark.parametrize("option", ["", "--permanent"])
def test_a_skipped_key_stays_as_it_is_in_the_cluster(
    client: Client, capsys: Captured, ttl: int | None, option: str
) -> None:
    Path("keys").write_text(FILES["etcdctl"])
    revision = client.put("copy/a", "mine", ttl=ttl).revision

    printed(capsys, client, f"import keys --prefix copy/ --yes --skip-expiring {option}")

    assert stored(client) == {"copy/a": "mine", "copy/b": "2"}
    assert client.get("copy/a").revision == revision


def test_a_key_that_expires_in_the_cluster_needs_permanent_too(
    client: Client, capsys: Captured
) -> None:
    Path("keys").write_text(FILES["etcdctl"])
    client.put("b", "mine", ttl=600)

    assert run(client, "import keys --yes --skip-expiring") is ExitStatus.FAILED
    assert "add --permanent" in capsys.readouterr().err
    assert stored(client) == {"b": "mine"}

    printed(capsys, client, "import keys --yes --skip-expiring --permanent")
    assert stored(client) == {"b": "2"}
    assert client.lifetime("b") is None


def test_skipped_keys_are_listed_and_counted(client: Client, capsys: Captured) -> None:
    Path("keys").write_text(FILES["etcdctl"])
    line = "import keys --skip-expiring"

    assert printed(capsys, client, f"{line} --dry-run").startswith("new      b\nskipped  a\n")

    (planned,) = printed_json(capsys, client, f"{line} --dry-run")
    assert planned["items"] == [{"key": "b", "state": "new"}, {"key": "a", "state": "skipped"}]
    assert stored(client) == {}

    counts = {"added": 1, "changed": 0, "unchanged": 0, "skipped": 1}
    assert printed_json(capsys, client, f"{line} --yes") == [
        {"operation": "import", "file": "keys", **counts, "undo": ANY, "outcome": "done"}
    ]


def test_a_file_with_only_skipped_keys(client: Client, capsys: Captured) -> None:
    Path("keys").write_text(MARKED_LINE)

    text = printed(capsys, client, "import keys --yes --skip-expiring")

    assert text == "nothing to import: apart from what is left out, keys has no keys\n"


@pytest.mark.parametrize("is_marked_last", [False, True])
def test_the_last_entry_of_a_key_counts(
    client: Client, capsys: Captured, is_marked_last: bool
) -> None:
    """A long value between the entries moves the first one into the temporary database."""
    plain = '{"key": "a", "value": "0"}\n'
    between = f'{{"key": "b", "value": "{"x" * 300_000}"}}\n'
    lines = [plain, between, MARKED_LINE] if is_marked_last else [MARKED_LINE, between, plain]
    Path("keys").write_text("".join(lines))

    (result,) = printed_json(capsys, client, "import keys --yes --skip-expiring")

    assert stored(client).get("a") == (None if is_marked_last else "0")
    assert result["skipped"] == int(is_marked_last)


def test_the_value_of_a_skipped_key_shows_that_the_file_has_values(
    client: Client, capsys: Captured
) -> None:
    """Otherwise this file would look like the output of `etcdctl get --keys-only`."""
    Path("keys").write_text(f'{{"header":{{}},"kvs":[{LEASED},{{"key":"Yg=="}}]}}')
    client.put("b", "2")

    printed(capsys, client, "import keys --yes --skip-expiring")

    assert stored(client) == {"b": ""}
