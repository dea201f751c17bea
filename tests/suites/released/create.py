"""Writes what is in `files/`. It uses the names of the released version, and runs only with that:
copy this folder into `tests` of a checkout of it, and run `python -m tests.suites.released.create
DIR`.
"""

import json
import socket
import subprocess
import sys
import tarfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from hypothesis import given, settings
from hypothesis.strategies import SearchStrategy

from raftudp import Client
from raftudp.consensus.vocabulary import ServerId
from raftudp.runtime.health import message_label
from raftudp.wire.codec import encode_answer, encode_message, encode_request
from raftudp.wire.envelope import KeyRing, Kind, Sealer
from tests.suites.released.content import CLUSTER, plain
from tests.wire import strategies

EXAMPLES_DRAWN = 500
EXAMPLES_OF_EACH = 3
BODY_BYTES_MAXIMUM = 300
OVERWRITES = 51_000
"""So many that the log is compacted, and another server gets a snapshot."""
WRITERS = 64


def examples(valid: SearchStrategy[tuple[object, ...]]) -> list[tuple[object, ...]]:
    """Many of them, the same in each run."""
    drawn: list[tuple[object, ...]] = []

    @settings(max_examples=EXAMPLES_DRAWN, derandomize=True, database=None, deadline=None)
    @given(valid)
    def collect(message: tuple[object, ...]) -> None:
        drawn.append(message)

    collect()
    return drawn


def messages(key: str) -> list[dict[str, object]]:
    """Some datagrams with each kind of message."""
    found: dict[tuple[str, str], list[dict[str, object]]] = {}
    sealer = Sealer(KeyRing.parse(key), b"p" * 16)
    sender = ServerId("ss-0", b"s" * 16)
    receiver = ServerId("ss-1", b"r" * 16)
    families = (
        (Kind.SERVER, strategies.messages, encode_message),
        (Kind.REQUEST, strategies.requests, encode_request),
        (Kind.ANSWER, strategies.answers, encode_answer),
    )
    for kind, valid, encode in families:
        for message in examples(valid):
            body = encode(message)
            known = found.setdefault((kind.name, message_label(type(message))), [])
            content = plain(message)
            if (
                len(body) <= BODY_BYTES_MAXIMUM
                and len(known) < EXAMPLES_OF_EACH
                and all(content != one["content"] for one in known)
            ):
                datagram = sealer.seal(kind, sender, receiver, CLUSTER, body)
                known.append({"content": content, "datagram": datagram.hex()})
    return [
        {"kind": kind, "type": name, **one}
        for (kind, name), known in sorted(found.items())
        for one in known
    ]


def free_port() -> int:
    """A port of loopback that nobody uses now."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as one:
        one.bind(("127.0.0.1", 0))
        return int(one.getsockname()[1])


def serve(directory: Path, name: str, port: int, servers: str) -> subprocess.Popen[bytes]:
    """A replica with a data directory."""
    return subprocess.Popen(
        [
            *(sys.executable, "-m", "raftudp", "serve", "--name", name, "--servers", servers),
            *("--listen", f"127.0.0.1:{port}", "--address", f"127.0.0.1:{port}"),
            *("--key-file", str(directory / "key"), "--marker", str(directory / "marker")),
            *("--data-directory", str(directory / name), "--log-level", "error"),
        ]
    )


def write(client: Client) -> None:
    """What `test_released_files` expects."""
    client.put("colour", "red")
    client.put("colour", "green")
    client.put("gone", "1")
    client.delete("gone")
    client.compare_and_set("number", None, "1")
    client.compare_and_set("number", "1", "2")
    client.compare_and_set("number", "1", "3")
    client.put("large", "0123456789" * 200)
    client.put(b"\x00\xff", b"\xff\x00")
    client.put("empty", "")


def is_ready(client: Client, name: str) -> bool:
    """Whether a replica is a member and has all data."""
    answers = [report.answer for report in client.status()]
    return any(one is not None and (one.name, one.state) == (name, "ready") for one in answers)


def main() -> None:
    """Write all files into the directory that is given."""
    directory = Path(sys.argv[1])
    raftudp = [sys.executable, "-m", "raftudp"]
    subprocess.run([*raftudp, "keygen", directory / "key"], check=True)
    key = (directory / "key").read_text()
    lines = ",\n".join(json.dumps(one) for one in messages(key))
    (directory / "messages.json").write_text(f"[\n{lines}\n]\n")
    print("messages written", flush=True)

    first = free_port()
    second = free_port()
    server = f"ss-0=127.0.0.1:{first}"
    options = ["--servers", server, "--key-file", str(directory / "key")]
    replicas = [serve(directory, "ss-0", first, server)]
    try:
        init = [*raftudp, "init", *options, "--marker", str(directory / "marker")]
        subprocess.run(init, check=True)
        with Client([f"127.0.0.1:{first}"], key_file=directory / "key") as client:
            with ThreadPoolExecutor(WRITERS) as writers:
                list(writers.map(lambda _: client.put("often", "x"), range(OVERWRITES)))
            write(client)
            replicas.append(serve(directory, "ss-1", second, server))
            while not is_ready(client, "ss-1"):
                pass  # each question takes its time
            client.put("last", "1")
            dump = client.store("ss-1")
            while len(dump.items) < 7:
                dump = client.store("ss-1")
        subprocess.run([*raftudp, "backup", *options, str(directory / "backup")], check=True)
        items = [[one.key.hex(), one.value.hex(), one.revision] for one in dump.items]
        (directory / "items.json").write_text(json.dumps(items, indent=1) + "\n")
    finally:
        for replica in replicas:
            replica.kill()
            replica.wait()
    with tarfile.open(directory / "data.tar.xz", "w:xz") as archive:
        for file in sorted((directory / "ss-1").iterdir()):
            archive.add(file, file.name)


if __name__ == "__main__":
    main()
