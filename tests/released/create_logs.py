"""Writes `files/logs.json.xz`: random commands of all kinds at the levels 0 to 5, and what each of
them did. It uses the names of version 0.5.0, and runs only with that: copy this folder into `tests`
of a checkout of it, and run `python -m tests.released.create_logs FILE LOGS`.
"""

from __future__ import annotations

import json
import lzma
import sys
from pathlib import Path
from random import Random
from typing import Any

from raftudp.encoding.records import decode_command, encode_command
from raftudp.store import commands as c
from raftudp.store import keyspace_commands as k
from raftudp.store.state_machine import ReplicatedState
from tests.released.replay import apply

CLIENT = bytes(16)
KEYS = (b"a", b"b", b"c", b"d", b"raftudp/x", b"raftudp/lock/a", b"raftudp/system/a", b"z")
VALUES = (b"", b"1", b"22")
LEASES = (1, 2, -3)
MANY = c.Transaction((), tuple((b"b%04d" % number, b"") for number in range(1_100)), ())
"""So many keys are deleted as one range."""


def draw_txn(random: Random, depth: int) -> Any:
    """One of etcd's transactions."""
    choice = random.choice

    def key_range() -> tuple[bytes, bytes]:
        return choice(KEYS), choice((b"", b"", b"\0", *KEYS))

    def compare() -> Any:
        target = k.Target(random.randrange(1, 6))
        operand = choice(VALUES) if target is k.Target.VALUE else choice((0, 1, 2, 50))
        return k.Compare(*key_range(), target, choice([*k.Relation]), operand)

    def step() -> Any:
        keeps = (random.random() < 0.15 for _ in range(2))
        put = k.Assign(choice(KEYS[:5]), choice(VALUES), choice((0, 0, *LEASES)), *keeps)
        nested = draw_txn(random, depth - 1) if depth else k.Refuse(k.Failure.COMPACTED)
        steps = (put, k.Erase(*key_range()), k.Fetch(*key_range(), None, False), nested)
        return random.choices(steps, (10, 2, 2, 1))[0]

    parts = (tuple(one() for _ in range(random.randrange(3))) for one in (compare, step, step))
    return k.Branches(*parts)


def draw(random: Random, machine: ReplicatedState) -> Any:
    """An operation whose conditions often hold."""
    choice, index = random.choice, machine.last_applied
    key, value, lease = choice(KEYS), choice(VALUES), choice(LEASES)

    def expected(key: bytes) -> bytes | int:
        item = machine.get(key)
        return choice((0, 0, b"") if item is None else (item.value, item.revision, index, b"1", 0))

    def renewed_at(found: Any) -> int:
        return choice((1, found.renewed_at if found else index))

    present = choice((None, value, *(item.value for item in [machine.get(key)] if item)))
    changed, cut = random.sample(KEYS, random.randrange(4)), random.randrange(4)
    puts = tuple((one, value) for one in changed[:cut])
    older = (
        c.Put(key, value),
        c.Delete(key),
        c.CompareAndSet(key, present, value),
        c.Transaction(((key, expected(key)),) * choice((0, 1, 2)), puts, tuple(changed[cut:])),
        c.PutLeased(key, value, 1_000, choice((None, expected(key))), choice((None, 0, index))),
        c.RenewLease(key, expected(key) or b"", 2_000),
        c.ExpireLease(key, renewed_at(machine.leases.get(key))),
    )
    newer = (
        k.PlainAssign(key, value),
        k.GrantLease(lease, 1_000),
        *(draw_txn(random, 1) for _ in range(3)),
    )
    rare = (
        k.DeletePrefix(key[: random.randrange(15)]),
        k.KeepLease(lease),
        k.RevokeLease(lease),
        k.ExpireSharedLease(lease, renewed_at(machine.store.shared_leases.get(lease))),
        k.Compact(machine.store.revision + choice((-9, 0, 1)) if index > 9 else 0),
        choice((k.AdvanceRevision(index << 21), k.AdvanceEpoch(0, random.randrange(4)))),
        k.RestoreKey(key, present, value, choice((1, 1 << 30)), 3, choice((0, lease))),
    )
    weights = (10, 10, 4) if machine.level == 5 else (10, 1, 1)
    return (
        MANY
        if random.random() < 0.002
        else choice(random.choices((older, newer, rare), weights)[0])
    )


def record(seed: int) -> list[Any]:
    """A log, with what each entry did. Some commands are repeated, damaged or in no session."""
    random, machine = Random(seed), ReplicatedState(decode_command)
    log: list[Any] = []

    def add(entry: int | str) -> None:
        log.append([entry, apply(machine, entry)])

    add(encode_command(c.Command(CLIENT, 0, 0, 0, c.OpenSession())).hex())
    for level in sorted({0, *random.sample(range(1, 5), 2), 5}):
        if level:
            add(level)
        for _ in range(200 if level == 5 else 40):
            operation, drawn = draw(random, machine), random.random()
            sequence = 0 if isinstance(operation, c.OF_LEADERS) else len(log)
            command = c.Command(
                CLIENT, 1 + (drawn < 0.01), sequence, max(sequence - 5, 0), operation
            )
            data = encode_command(command)
            add((data[:-1] if drawn > 0.99 else data).hex())
            if random.random() < 0.03 and isinstance(earlier := random.choice(log[-9:])[0], str):
                add(earlier)
    return log


if __name__ == "__main__":
    logs = [record(seed) for seed in range(int(sys.argv[2]))]
    Path(sys.argv[1]).write_bytes(lzma.compress(json.dumps(logs).encode()))
