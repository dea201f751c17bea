"""Records random logs, with what each entry did in a release:

    python -m tests.suites.released.create_logs VERSION COMMIT HIGHEST_LEVEL

This version draws the commands, and the code of COMMIT applies them. For a feature level that is
not released yet, COMMIT is HEAD.

`files/logs.json.xz` also has the receipts of 0.5.0. This script wrote it as it was at commit
d7a7ac58.
"""

import json
import lzma
import subprocess
import sys
import tempfile
from pathlib import Path
from random import Random
from typing import Any

from raftudp.core.store import commands as c
from raftudp.core.store.keys import commands as k
from raftudp.core.store.keys.log_clock import LONG_TTL_MS
from raftudp.core.store.restores import commands as r
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.formats.encoding.records import decode_command, encode_command
from tests.suites.released import entries

CLIENT = bytes(16)
KEYS = (b"a", b"b", b"c", b"d", b"raftudp/x", b"raftudp/lock/a", b"raftudp/system/a", b"z")
VALUES = (b"", b"1", b"22")
LEASES = (1, 2, -3)
TTLS_MS = (1_000, LONG_TTL_MS, LONG_TTL_MS + 1, 3_600_000)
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
        return k.Compare(*key_range(), target, choice(list(k.Relation)), operand)

    def step() -> Any:
        keeps = (random.random() < 0.15 for _ in range(2))
        put = k.PutKey(choice(KEYS[:5]), choice(VALUES), choice((0, 0, *LEASES)), *keeps)
        nested = draw_txn(random, depth - 1) if depth else k.Refuse(k.Failure.COMPACTED)
        steps = (put, k.DeleteRange(*key_range()), k.GetRange(*key_range(), None, False), nested)
        return random.choices(steps, (10, 2, 2, 1))[0]

    parts = (tuple(one() for _ in range(random.randrange(3))) for one in (compare, step, step))
    return k.Txn(*parts)


def draw(random: Random, machine: ReplicatedState) -> Any:
    """An operation whose conditions often hold."""
    choice = random.choice
    index = machine.last_applied
    key = choice(KEYS)
    value = choice(VALUES)
    lease = choice(LEASES)
    ttl_ms = choice(TTLS_MS)

    def expected(key: bytes) -> bytes | int:
        item = machine.get(key)
        return choice((0, 0, b"") if item is None else (item.value, item.revision, index, b"1", 0))

    def renewed_at(found: Any) -> int:
        return choice((1, found.renewed_at if found else index))

    present = choice((None, value, *(item.value for item in [machine.get(key)] if item)))
    changed = random.sample(KEYS, random.randrange(4))
    cut = random.randrange(4)
    puts = tuple((one, value) for one in changed[:cut])
    older = (
        c.Put(key, value),
        c.Delete(key),
        c.CompareAndSet(key, present, value),
        c.Transaction(((key, expected(key)),) * choice((0, 1, 2)), puts, tuple(changed[cut:])),
        c.PutWithTtl(key, value, ttl_ms, choice((None, expected(key))), choice((None, 0, index))),
        c.RenewTtl(key, expected(key) or b"", 2 * ttl_ms),
        c.ExpireKey(key, renewed_at(machine.ttls.get(key))),
    )
    counter = choice(KEYS[:2])
    newer = (
        # Random keys rarely have both a number and a time to live.
        k.Increment(counter, 1)
        if machine.ttls.get(counter)
        else c.PutWithTtl(counter, b"1", ttl_ms, None, None),
        k.PlainPut(key, value),
        k.GrantLease(lease, ttl_ms),
        k.Increment(key, choice((1, -7, 9 * 10**17)), *choice(((0, 0), (lease, ttl_ms)))),
        k.Tick(max(0, machine.store.clock.reading_us + choice((-1, 1, 2_500_000)))),
        k.LogRenewal(lease),
        *(draw_txn(random, 1) for _ in range(3)),
    )
    rare = (
        k.DeletePrefix(key[: random.randrange(15)]),
        k.KeepLease(lease),
        k.RevokeLease(lease),
        k.ExpireLease(lease, renewed_at(machine.store.leases.get(lease))),
        k.Compact(machine.store.revision + choice((-9, 0, 1)) if index > 9 else 0),
        choice((k.AdvanceRevision(index << 21), k.AdvanceEpoch(0, random.randrange(4)))),
        k.RestoreKey(key, present, value, choice((1, 1 << 30)), 3, choice((0, lease))),
        k.RestoreKey(key, present, value, 1, 3, 0, choice((0, ttl_ms)), choice((1, index))),
        k.RevokeLease(lease, (key,)),
        draw_txn(random, 0)._replace(within=(b"a", b"b")),
        k.AdvanceEpoch(0, random.randrange(6), max(1, index - 5)),
        k.FinishRestore(7, 0),
        c.Put(key * (1_025 // len(key) + 1), value),
    )
    if random.random() < 0.002:
        return MANY

    weights = (10, 10, 4) if machine.level >= 5 else (10, 1, 1)
    operation = choice(random.choices((older, newer, rare), weights)[0])
    if isinstance(operation, c.Transaction | k.Txn) and random.random() < 0.3:
        return operation._replace(ttl_ms=ttl_ms)
    if isinstance(operation, c.Transaction) and len(operation.puts) > 1 and random.random() < 0.6:
        ttls_ms = random.choices((0, 0, *TTLS_MS), k=len(operation.puts))
        return operation._replace(ttls_ms=tuple(ttls_ms))
    return operation


def draw_restore(random: Random, machine: ReplicatedState, backups: list[Any]) -> Any:
    """The next step of a restore of an earlier state. Some steps are wrong or out of order."""
    frozen = machine.freeze(only_data=True)
    backups.append(tuple(one for one in iter(frozen.read, None) if isinstance(one, r.DataSlice)))
    frozen.release()
    source = random.choice(list(r.Source))
    expects_empty = random.random() < 0.1
    begin = r.BeginRestore(9, "file", source, 1, 1, expects_empty, revision=machine.revision)
    keeping = r.Keeping(random.choice(list(r.LeaseRule)), random.choice(((), (), (b"a", b"c"))))
    steps = (
        random.choice((begin, begin._replace(keeping=keeping))),
        r.RestoreBlock(9, int(random.random() < 0.05), random.choice(backups)),
        r.SwitchRestore(9, 1, random.choice((0, 1 << 40)), random.choice((0, 1 << 45))),
        r.CancelRestore(random.choice((0, 8, 9))),
    )
    return random.choices(steps, (1, 8, 8, 1) if machine.restore else (9, 1, 1, 1))[0]


def draw_log(seed: int, highest_level: int) -> list[entries.Entry]:
    """Some commands are repeated, damaged, in no session, above the level, or in several entries.
    A change of term leaves some of these incomplete.
    """
    random = Random(seed)
    machine = ReplicatedState(decode_command)
    term = 1
    log: list[entries.Entry] = []
    backups: list[Any] = []

    def add(kind: str, data: int | bytes) -> None:
        log.append((term, kind, data if isinstance(data, int) else data.hex()))
        entries.apply(machine, log[-1])

    add("command", encode_command(c.Command(CLIENT, 0, 0, 0, c.OpenSession())))
    earlier = random.choices(range(highest_level + 1), k=2)
    for level in sorted({0, *earlier, max(highest_level - 1, 0), highest_level}):
        if level:
            add("part", b"incomplete")
            add("level", level)
        if level >= 7:
            commands = 500
        elif level >= min(5, highest_level):
            commands = 120
        else:
            commands = 30
        for _ in range(commands):
            operation = draw(random, machine)
            drawn = random.random()
            if level >= 6 and random.random() < (0.5 if machine.restore else 0.05):
                operation = draw_restore(random, machine, backups)
            sequence = 0 if isinstance(operation, c.OF_LEADERS) else len(log)
            opened_at = 2 if drawn < 0.01 else 1
            session = CLIENT, opened_at, sequence, max(sequence - 5, 0)
            data = encode_command(c.Command(*session, operation))
            if level < 6 and random.random() < 0.15:
                add("part", data[:20])
                data = data[20:]
                if random.random() < 0.2:
                    term += 1
            copies = 2 if random.random() < 0.03 else 1
            for _ in range(copies):
                add("command", data[:-1] if drawn > 0.99 else data)
    return log


def main(version: str, commit: str, highest_level: str) -> None:
    logs = [draw_log(seed, int(highest_level)) for seed in range(4)]
    with tempfile.TemporaryDirectory() as source:
        packed = subprocess.check_output(["git", "archive", commit, "raftudp"])
        subprocess.run(["tar", "-x", "-C", source], input=packed, check=True)
        program = [sys.executable, "-c", Path(entries.__file__).read_text()]
        recorded = subprocess.check_output(program, input=json.dumps(logs).encode(), cwd=source)
    file = Path(__file__).parent / "files" / "logs" / f"{version}.json.xz"
    file.write_bytes(lzma.compress(recorded))


if __name__ == "__main__":
    main(*sys.argv[1:])
