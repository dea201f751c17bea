"""The keys of a client, and the errors if they can't be read."""

import os
import threading
from collections.abc import Callable
from pathlib import Path

import pytest

from raftudp import Client
from raftudp.client.connection import key_file
from raftudp.client.connection.key_file import CHECK_US, ClientKeys, key_ring
from raftudp.errors import ConfigurationError
from raftudp.formats.wire.envelope import KeyRing
from raftudp.server.runtime.configuration import read_keys
from tests.suites.integration.scripted_servers import KEY, ScriptedServers

OLD_KEY = b"o" * 32
NEW_KEY = b"n" * 32


def test_a_key_file_that_can_not_be_read_is_an_error(tmp_path: Path) -> None:
    """Without the number of the system's error, and with the file's name once."""
    path = tmp_path / "key"
    with pytest.raises(ConfigurationError) as caught:
        key_ring(None, path)
    assert str(caught.value) == f"the key file {path} can't be read (No such file or directory)"
    path.write_bytes(b"\xff" * 32)
    with pytest.raises(ConfigurationError, match=r"byte 0xFF is not UTF-8"):
        key_ring(None, path)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("read", [lambda path: key_ring(None, path), read_keys])
def test_a_key_file_that_another_editor_saved_is_the_same(
    tmp_path: Path, encoding: str, line_end: str, read: Callable[[Path], KeyRing]
) -> None:
    """Clients and replicas can read it with a byte-order mark or other line ends."""
    path = tmp_path / "key"
    text = f"# año\n{KeyRing.generate_text(bytes(32))}"
    path.write_bytes(text.replace("\n", line_end).encode(encoding))
    assert read(path).key_ids_hex() == KeyRing([bytes(32)]).key_ids_hex()


def test_invisible_characters_in_a_key_are_named(tmp_path: Path) -> None:
    """For example if the key was copied from a coloured or formatted page."""
    path = tmp_path / "key"
    path.write_text(f"\x1b[32m{bytes(32).hex()}\x1b[0m\n", encoding="utf-8")
    with pytest.raises(ConfigurationError, match=r"line 1 .* \(it contains a colour code"):
        key_ring(None, path)


def test_a_changed_key_file_is_read_again(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Also if the process has changed its working directory.

    The file is not checked all the time.
    """
    path = tmp_path / "key"
    path.write_text(OLD_KEY.hex())
    monkeypatch.chdir(tmp_path)
    keys = ClientKeys(None, "key", 0)
    monkeypatch.chdir("/")
    assert keys.take_change(CHECK_US) is None
    path.write_text(f"{NEW_KEY.hex()}\n{OLD_KEY.hex()}\n")
    assert keys.take_change(2 * CHECK_US - 1) is None
    changed = keys.take_change(2 * CHECK_US)
    assert changed is not None
    assert changed.key_ids_hex() == KeyRing([NEW_KEY, OLD_KEY]).key_ids_hex()
    assert keys.take_change(3 * CHECK_US) is None


def test_a_key_file_that_is_damaged_or_gone_changes_nothing(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """The client continues with its keys, and uses the next valid ones."""
    path = tmp_path / "key"
    path.write_text(OLD_KEY.hex())
    keys = ClientKeys(None, path, 0)
    path.write_text(NEW_KEY.hex()[:20])
    assert keys.take_change(CHECK_US) is None
    assert "the old ones still are" in caplog.text
    path.unlink()
    assert keys.take_change(2 * CHECK_US) is None
    path.write_text(NEW_KEY.hex())
    assert keys.take_change(3 * CHECK_US) is not None


def test_a_key_file_is_read_again_when_its_permissions_change(tmp_path: Path) -> None:
    """A new file often gets its owner and mode only after it was found unreadable."""
    path = tmp_path / "key"
    path.write_text(OLD_KEY.hex())
    path.chmod(0o600)
    keys = ClientKeys(None, path, 0)
    path.chmod(0o640)
    assert keys.take_change(CHECK_US) is not None


def test_a_key_from_a_pipe_is_read_once(tmp_path: Path) -> None:
    """As from `--key-file <(...)`: a second read would wait forever."""
    path = tmp_path / "pipe"
    os.mkfifo(path)
    writer = threading.Thread(target=lambda: path.write_text(OLD_KEY.hex()))
    writer.start()
    keys = ClientKeys(None, path, 0)
    writer.join()
    assert keys.ring is not None
    os.utime(path, ns=(1, 1))
    assert keys.take_change(CHECK_US) is None


def test_a_client_works_after_a_key_rotation(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """In all its steps: two keys on both sides, the new one first, the old one removed."""
    monkeypatch.setattr(key_file, "CHECK_US", 0)
    path = tmp_path / "key"
    path.write_text(KEY.hex())
    with ScriptedServers() as servers, Client(servers.addresses, key_file=path) as client:
        client.put("a", "1")
        for keys in ([KEY, NEW_KEY], [NEW_KEY, KEY], [NEW_KEY]):
            path.write_text("\n".join(key.hex() for key in keys))
            client.put("a", "2")
            servers.replace_keys(KeyRing(keys))
            client.put("a", "3")
