"""Writes the backups in `files/formats/`: `python -m tests.suites.released.create_backups DIR`.

A checkout of version 0.5.0 writes the formats 1 and 2, and a data directory with its digest. One
with the feature level 6 writes format 3. So this uses only names that both know.
"""

import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path
from typing import Any

from raftudp import Client
from raftudp.client.requests import ConditionalChange
from raftudp.limits import KEY_BYTES_MAXIMUM, KIB
from tests.suites.integration.replicas import free_ports
from tests.suites.released.content import LONG_KEY, replayed

TIMEOUT_S = 60
HOUR_S = 3_600


def write_first(client: Client) -> None:
    """What all formats have."""
    client.put("plain", "1")
    client.put("expiring", "1", ttl=HOUR_S)
    client.transact({"plain": "1"}, put={"large": "0123456789" * 200})
    client.compare_and_set("plain", "other", "2")
    client.delete("absent")


def write_more(client: Client) -> None:
    """An offset, versions, and a key with a lease."""
    client.advance_revision(5_000_000, timeout=TIMEOUT_S)
    client.put("plain", "2")
    client.put("expiring", "2", ttl=HOUR_S)
    client.grant_leases({7: 1_000 * HOUR_S}, timeout=TIMEOUT_S)
    numbers: Any = (b"leased", b"1", 4, 4, 3, 7)
    change = ConditionalChange(b"leased", None, b"1", numbers)
    list(client.change_all([change], timeout=TIMEOUT_S))
    client.put("gone/1", "")
    client.delete_prefix("gone/")


def main() -> None:
    """Write the files of this version into the directory that is given."""
    files = Path(sys.argv[1])
    raftudp = [sys.executable, "-m", "raftudp"]
    has_level_6 = KEY_BYTES_MAXIMUM > KIB
    with tempfile.TemporaryDirectory() as directory:
        data = Path(directory, "data")
        marker = ["--marker", f"{directory}/marker"]
        address = f"127.0.0.1:{free_ports(1)[0]}"
        servers = ["--servers", f"ss-0={address}"]
        serve = [*raftudp, "serve", "--name", "ss-0", "--listen", address, "--address", address]
        serve += [*servers, *marker, "--data-directory", str(data), "--log-level", "error"]
        with subprocess.Popen(serve) as replica:
            try:
                subprocess.run([*raftudp, "init", *servers, *marker], check=True)
                with Client([address], timeout=TIMEOUT_S) as client, client.lock("job", owner="a"):
                    write_first(client)
                    if has_level_6:
                        client.put(LONG_KEY, "1")
                    else:
                        subprocess.run([*raftudp, "backup", *servers, files / "1"], check=True)
                    write_more(client)
                    last = files / ("3" if has_level_6 else "2")
                    subprocess.run([*raftudp, "backup", *servers, last], check=True)
            finally:
                replica.kill()
        if not has_level_6:
            with tarfile.open(files / "data-0.5.0.tar.xz", "w:xz") as archive:
                for file in sorted(data.iterdir()):
                    archive.add(file, file.name)
            (files / "data-0.5.0.digest").write_text(replayed(data, "ss-0").digest().hex() + "\n")


if __name__ == "__main__":
    main()
