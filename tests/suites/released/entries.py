"""Applies entries to the store of any release. As a program, it adds the results to logs."""

import hashlib
import json
import sys
from typing import Any

try:
    from raftudp.core.store import state_machine
    from raftudp.formats.encoding.records import decode_command
except ModuleNotFoundError:  # up to 0.8.0
    from raftudp.encoding.records import decode_command
    from raftudp.store import state_machine

Entry = tuple[int, str, int | str]
"""Its term, its kind, and a level or bytes in hex."""


def apply(machine: Any, entry: Entry, has_digest: bool = True) -> list[Any]:
    """Returns the result of a command, the revision and value of a key, and the digest. The
    versions 0.1.0 and 0.2.0 had other digests, so one of their snapshot stands for it.
    """
    term, kind, data = entry
    index = machine.last_applied + 1
    result = None
    if isinstance(data, int):
        machine.apply_level(index, data)
    elif kind == "part":
        machine.apply_part(index, term, bytes.fromhex(data))
    else:
        result = list(map(int, machine.apply_command(index, term, bytes.fromhex(data))[1]))
    item = machine.get(b"a")
    digest = machine.digest() if has_digest else _digest_of_snapshot(machine)
    return [result, item and [item.revision, item.value.hex()], digest.hex()[:8]]


def _digest_of_snapshot(machine: Any) -> bytes:
    frozen = machine.freeze()
    contents = []
    while (part := frozen.read()) is not None:
        contents += zip(*part, strict=True) if hasattr(part, "records") else part
    frozen.release()
    return hashlib.sha256(json.dumps(contents, default=bytes.hex).encode()).digest()


def _with_results(log: list[Entry]) -> list[Any]:
    kind = getattr(state_machine, "ReplicatedState", None) or state_machine.StateMachine
    machine = kind(decode_command)
    has_digest = hasattr(state_machine, "StateDigest")
    return [[entry, apply(machine, entry, has_digest)] for entry in log]


if __name__ == "__main__":
    json.dump(list(map(_with_results, json.load(sys.stdin))), sys.stdout)
