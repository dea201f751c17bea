"""Commands that write an earlier value back remove no expiry, unless the user says so."""

from pathlib import Path

import pytest

from raftudp import Client, KeyNotFound
from raftudp_shell.shell import Shell


@pytest.mark.parametrize("value", ["1", "2"])
def test_import_needs_permanent(
    other: Client, tmp_path: Path, capsys: pytest.CaptureFixture[str], value: str
) -> None:
    other.put("a", "1", ttl=600)
    file = tmp_path / "keys.env"
    file.write_text(f"a={value}\nb=1\n")

    Shell(other).onecmd(f"import '{file}' --yes")
    assert "--permanent" in capsys.readouterr().err
    assert other.lifetime("a") and other.get("b") is None

    Shell(other).onecmd(f"import '{file}' --yes --permanent")
    assert other.get("a").value == value.encode() and other.lifetime("a") is None


@pytest.mark.parametrize("option", ["--keep-lease", "--permanent"])
def test_revert_needs_a_choice(
    other: Client, capsys: pytest.CaptureFixture[str], option: str
) -> None:
    first = other.put("a", "1", ttl=600).revision
    other.put("a", "2", ttl=600)

    Shell(other).onecmd(f"revert a {first}")
    assert option in capsys.readouterr().err
    assert other.get("a").value == b"2" and other.lifetime("a")

    Shell(other).onecmd(f"revert a {first} {option}")
    assert other.get("a").value == b"1"
    assert (other.lifetime("a") is None) == (option == "--permanent")


def test_keep_lease_does_not_bring_an_expired_key_back(
    other: Client, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(KeyNotFound, match="To create it"):
        other.put("session", "1", keep_lease=True)
    Shell(other).onecmd("put session 1 --keep-lease")
    assert "leave out --keep-lease" in capsys.readouterr().err

    Shell(other).onecmd("put session 1 --keep-lease --new")
    assert "no lease to keep" in capsys.readouterr().err
    assert other.get("session") is None
