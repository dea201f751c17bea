"""An upload removes stale locks, but never the lock of another user's restic. With real restic."""

import json
import os
import shutil
import socket
import subprocess
import threading
import time
from base64 import b64decode
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from hashlib import sha256
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.poly1305 import Poly1305

from raftudp.operations.administration import restic
from tests.suites.integration.rest_store import RestStore

pytestmark = [
    pytest.mark.timeout(600),
    pytest.mark.skipif(not shutil.which("restic"), reason="restic is not installed"),
]
OWN_USER = 1000
OTHER_USER = 1001
ROOT_USER = 0
NO_PROCESS = 2**31 - 1
"""A process ID that restic can't signal, like that of another user's process."""


@pytest.fixture(scope="module")
def server() -> Iterator[RestStore]:
    with RestStore() as found:
        threading.Thread(target=found.serve_forever, daemon=True).start()
        found.create_repository()
        yield found
        found.shutdown()


@pytest.fixture
def store(server: RestStore, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> RestStore:
    """An empty repository, with its settings in the environment. raftudp runs as `OWN_USER`."""
    monkeypatch.setattr(server, "files", dict(server.files))
    for name, value in server.settings.items():
        monkeypatch.setenv(name, value)

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(os, "getuid", lambda: OWN_USER)
    return server


def add_lock(store: RestStore, user_id: int, age_minutes: int = 0) -> str:
    """Write a lock of this machine in restic's format, and return its name."""
    made_at = datetime.now(UTC) - timedelta(minutes=age_minutes)
    lock = {"time": made_at.isoformat(), "hostname": socket.gethostname(), "pid": NO_PROCESS}
    if user_id != ROOT_USER:
        lock["uid"] = user_id

    keys = json.loads(store.restic("cat", "--quiet", "--no-lock", "masterkey"))
    nonce = os.urandom(16)

    def encrypt(key: str, data: bytes) -> bytes:
        return Cipher(algorithms.AES(b64decode(key)), modes.CTR(nonce)).encryptor().update(data)

    data = encrypt(keys["encrypt"], json.dumps(lock).encode())
    tag_key = b64decode(keys["mac"]["r"]) + encrypt(keys["mac"]["k"], bytes(16))
    file = nonce + data + Poly1305.generate_tag(tag_key, data)

    name = f"/locks/{sha256(file).hexdigest()}"
    store.files[name] = file
    return name


def upload() -> None:
    Path("backup").write_text("data")
    restic.upload(Path("backup"), "cluster", 1, datetime.now(UTC), print)


@pytest.mark.parametrize(
    ("user_id", "age_minutes", "stays"),
    [
        (ROOT_USER, 0, True),
        (OTHER_USER, 25, True),
        (OTHER_USER, 31, False),
        (OWN_USER, 0, False),
    ],
)
def test_only_a_recent_lock_of_another_user_stays(
    store: RestStore, user_id: int, age_minutes: int, *, stays: bool
) -> None:
    lock = add_lock(store, user_id, age_minutes)

    upload()

    assert (lock in store.files) == stays


def test_an_empty_lock_file_does_not_keep_a_stale_lock(store: RestStore) -> None:
    """A full disk or a power failure can leave one."""
    store.files[f"/locks/{'0' * 64}"] = b""
    stale = add_lock(store, OWN_USER)

    upload()

    assert stale not in store.files


def test_a_lock_that_is_renewed_during_the_check_stays(
    store: RestStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    """restic renews a lock by writing a new file and deleting the old one."""
    old = add_lock(store, OTHER_USER, 5)
    run = subprocess.run

    def renew_before_reading(command: list[str], **options: Any) -> object:
        if command[1:3] == ["cat", "lock"] and store.files.pop(old, None):
            add_lock(store, OTHER_USER)
        return run(command, **options)

    monkeypatch.setattr(subprocess, "run", renew_before_reading)
    upload()

    (renewed,) = store.names("/locks/")
    assert renewed != old


def test_all_locks_share_one_time_limit(store: RestStore, monkeypatch: pytest.MonkeyPatch) -> None:
    """An append-only store has a lock of each run. Here, reading one takes a minute."""
    locks = {add_lock(store, OWN_USER, 60) for _ in range(5)}
    read = []
    run = subprocess.run

    def count_reads(command: list[str], **options: Any) -> object:
        if command[1:3] == ["cat", "lock"]:
            read.append(command)
        return run(command, **options)

    monkeypatch.setattr(subprocess, "run", count_reads)
    monkeypatch.setattr(restic, "time", Mock(monotonic=lambda: time.monotonic() + 60 * len(read)))
    upload()

    assert len(read) == 2
    assert store.names("/locks/") == locks
    assert store.names("/snapshots/")
