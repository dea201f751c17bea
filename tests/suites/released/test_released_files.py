"""What the released version wrote is read by this one, and means the same.

The scripts `create*.py` wrote the files. They are never changed to suit the code: clusters that are
upgraded hold such data, and a replica or client that was forgotten sends such messages.
"""

import json
import lzma
import tarfile
from pathlib import Path
from typing import Any

import pytest

from raftudp.core.consensus.vocabulary import EntryKind, Membership
from raftudp.core.store.keys.items import Item
from raftudp.core.store.keys.leases import lease_name
from raftudp.core.store.keys.slices import LeasesSlice, TtlsSlice
from raftudp.core.store.keys.times_to_live import ttl_from
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.errors import DecodeError
from raftudp.formats.encoding.records import decode_command
from raftudp.formats.wire.codec import (
    decode_answer,
    decode_message,
    decode_request,
)
from raftudp.formats.wire.envelope import DatagramDecryptor, DatagramEncryptor, Kind
from raftudp.formats.wire.keys import KeyRing
from raftudp.limits import LOCK_PREFIX
from raftudp.operations.administration import backup_file
from raftudp.server.runtime.status.health import message_label
from raftudp.system.disk.data_directory import DataDirectory
from raftudp.system.disk.recovery import recover
from raftudp.system.marker.content import MarkerState
from raftudp.system.marker.file_marker import FileMarker
from tests.suites.released.content import CLUSTER, LONG_KEY, plain, replayed
from tests.suites.released.replay import apply
from tests.suites.released.sources import FILES

MESSAGES: list[dict[str, Any]] = json.loads((FILES / "messages.json").read_text())
ITEMS = [
    Item(bytes.fromhex(key), bytes.fromhex(value), revision)
    for key, value, revision in json.loads((FILES / "items.json").read_text())
]
DECODERS = {Kind.SERVER: decode_message, Kind.REQUEST: decode_request, Kind.ANSWER: decode_answer}
RETIRED = {
    "AppendEntriesResponse",
    "InstallSnapshotResponse",
    "List",
    "ListAnswer",
    "PartsReceived",
}
"""Their type codes of the first release must stay unused."""
EXTENDED = {"HelloAnswer", "RequestRefused"}
"""These have gained fields that each supported release sends."""


def released_keys() -> KeyRing:
    """The shared keys of the released cluster."""
    return KeyRing.parse((FILES / "key").read_text())


def test_datagrams() -> None:
    """Each is decrypted, and encrypted to the same bytes again."""
    decryptor = DatagramDecryptor(released_keys())
    encryptor = DatagramEncryptor(released_keys(), b"p" * 16)
    datagrams = [bytes.fromhex(message["datagram"]) for message in MESSAGES]
    decrypted = [(decryptor.decrypt(datagram), datagram) for datagram in datagrams]
    for one, datagram in sorted(decrypted, key=lambda pair: pair[0].counter):
        assert one.cluster == CLUSTER
        assert encryptor.encrypt(one.kind, one.sender, one.receiver, CLUSTER, one.body) == datagram


def check_unknown(kind: Kind, body: bytes) -> None:
    if kind is Kind.REQUEST:
        assert message_label(type(decode_request(body))) == "UnknownRequest"
    else:
        with pytest.raises(DecodeError, match="unknown message type"):
            DECODERS[kind](body)


def test_messages() -> None:
    """Each is decoded with the same content or not at all, so no type code has a new meaning."""
    decryptor = DatagramDecryptor(released_keys())
    for message in MESSAGES:
        decrypted = decryptor.decrypt(bytes.fromhex(message["datagram"]))
        if message["type"] in RETIRED:
            check_unknown(decrypted.kind, decrypted.body)
            continue

        if message["type"] in EXTENDED:
            with pytest.raises(DecodeError, match=f"not a valid {message['type']}"):
                decode_answer(decrypted.body)
            continue

        decoded = DECODERS[decrypted.kind](decrypted.body)
        assert (decrypted.kind.name, message_label(type(decoded))) == (
            message["kind"],
            message["type"],
        )
        fields = plain(decoded)
        count = len(message["content"])
        assert fields[:count] == message["content"] and not any(fields[count:])  # later fields


def test_marker_and_backup() -> None:
    """They name the same cluster, and the backup has all keys, values and revisions."""
    marker = FileMarker(FILES / "marker").read()
    assert marker is not None
    assert marker.state is MarkerState.CREATED
    assert [member.name for member in marker.membership.members] == ["ss-0"]
    facts = backup_file.verify(FILES / "backup")
    assert facts.cluster == marker.cluster
    assert list(backup_file.items(FILES / "backup")) == ITEMS


def extract(file: Path, directory: Path) -> None:
    with tarfile.open(file) as archive:
        archive.extractall(directory)


def test_data_directory(tmp_path: Path) -> None:
    """A replica finds its instance, membership, snapshot and log, and all data, without damage."""
    extract(FILES / "data.tar.xz", tmp_path)
    directory = DataDirectory(tmp_path)
    try:
        recovery = recover(directory.files, "ss-1", lambda: ReplicatedState(decode_command))
    finally:
        directory.close()
    assert (recovery.damage, recovery.notes, recovery.set_aside) == (None, [], None)
    assert recovery.instance is not None
    identity, state, _ = recovery.instance
    assert state.base.index > 0
    assert state.was_member
    store = replayed(tmp_path, "ss-1")
    memberships = [entry.data for entry in state.entries if entry.kind is EntryKind.MEMBERSHIP]
    assert isinstance(memberships[-1], Membership)
    assert memberships[-1].is_filled_by(identity)
    assert list(store.store.items()) == list(ITEMS)


@pytest.mark.parametrize("as_batch", [False, True])
def test_logs(as_batch: bool) -> None:
    """Commands of all kinds at the levels 0 to 5 have the results and digests of version 0.5.0."""
    for log in json.loads(lzma.decompress((FILES / "logs.json.xz").read_bytes())):
        machine = ReplicatedState(decode_command)
        for entry, expected in log:
            assert apply(machine, entry, as_batch=as_batch) == expected, entry


@pytest.mark.parametrize("number", [1, 2, 3])
def test_backups_of_each_format(number: int) -> None:
    """Each has its keys with their versions, leases and times to live. The lock is dropped."""
    file = FILES / "formats" / str(number)
    assert json.loads(file.read_bytes().split(b"\n")[0])["raftudp_backup"] == number
    backup = backup_file.OwnBackup(file)
    facts = backup.facts
    saved = [item for item in backup_file.items(file) if not item.key.startswith(LOCK_PREFIX)]
    ttls_ms = {
        name: ttl_from(record).ttl_ms
        for one in backup.slices()
        if isinstance(one, TtlsSlice | LeasesSlice)
        for name, record in zip(*one[-2:], strict=True)
    }
    version = min(number, 2)
    expected = {
        b"expiring": (version, 0, 3_600_000),
        b"large": (1, 0, 0),
        b"plain": (version, 0, 0),
    }
    expected |= {b"leased": (3, 7, 0)} if number > 1 else {}
    expected |= {LONG_KEY: (1, 0, 0)} if number > 2 else {}
    assert {one.key: (one.version, one.lease, ttls_ms.get(one.key, 0)) for one in saved} == expected
    assert facts.keys == len(expected) + 1
    assert (facts.leases, ttls_ms.get(lease_name(7))) == (
        (1, 3_600_000) if number > 1 else (0, None)
    )
    assert (next(backup.keys_with_ttl()), facts.dropped_keys) == (b"expiring", 1)
    assert facts.revision >= max(one.revision for one in saved)


def test_a_log_of_version_0_5_has_the_same_digest(tmp_path: Path) -> None:
    """It has a transaction, a lock, times to live, a lease, an offset and a restored key."""
    extract(FILES / "formats" / "data-0.5.0.tar.xz", tmp_path)
    digest = (FILES / "formats" / "data-0.5.0.digest").read_text().strip()
    assert replayed(tmp_path, "ss-0").digest().hex() == digest
