"""Random requests for etcd's API, valid and invalid."""

import random
from typing import Any

KEYS = (b"\0", b"a", b"a\0", b"a/1", b"a/2", b"b", b"b/1", b"raftudp", b"raftudp0", b"z", b"\xff")
"""At most twelve: etcd's order of equal items is defined only for short lists."""
VALUES = (b"", b"1", b"2", b"\xff\0", b"long")
LEASES = (1, 2, 2**63 - 1)
FUTURE = 2**52
Fields = dict[str, Any]


class RandomRequests:
    """Revisions in the requests are etcd's. Fields whose names end in `revision` have them."""

    def __init__(self, seed: int) -> None:
        self._random = random.Random(seed)
        self.revisions: list[int] = []
        """All that the test has seen, in order."""
        self.compacted = 0

    def _some(self, probability: float, **choices: Any) -> Fields:
        chosen = (name for name in choices if self._random.random() < probability)
        return {name: self._random.choice(choices[name]) for name in chosen}

    def _key(self) -> bytes:
        return b"" if self._random.random() < 0.005 else self._random.choice(KEYS)

    def _keys(self, probability: float) -> Fields:
        return {"key": self._key(), **self._some(probability, range_end=(*KEYS, *[b"\0"] * 5))}

    def _recent(self) -> list[int]:
        return self.revisions[-12:]

    def range(self) -> Fields:
        recent = self._recent()
        flag = (True,)
        fields = self._keys(0.8) | self._some(0.3, limit=(-1, 1, 2, 3), sort_order=(1, 2))
        fields |= self._some(0.3, sort_target=range(5), revision=(*recent, FUTURE))
        fields |= self._some(0.1, keys_only=flag, count_only=flag)
        fields |= self._some(0.1, min_mod_revision=recent, max_mod_revision=recent)
        fields |= self._some(0.1, min_create_revision=recent, max_create_revision=recent)
        if fields.get("sort_target") and "limit" in fields:
            # Without an order, etcd applies the limit before it sorts. raftudp sorts first.
            fields.setdefault("sort_order", 1)
        return fields

    def put(self) -> Fields:
        fields = {"key": self._key(), **self._some(0.85, value=VALUES)}
        fields |= self._some(0.25, lease=LEASES, prev_kv=(True,))
        return fields | self._some(0.06, ignore_value=(True,), ignore_lease=(True,))

    def _single_put(self) -> Fields:
        """If both its key and its lease are missing, etcd names another one than in a Txn."""
        fields = self.put()
        return fields | {"lease": 0} if "ignore_value" in fields else fields

    def delete(self) -> Fields:
        return self._keys(0.25) | self._some(0.5, prev_kv=(True,))

    def _comparison(self) -> Fields:
        revisions = (0, *self._recent())
        operands = {
            "version": range(4),
            "create_revision": revisions,
            "mod_revision": revisions,
            "value": VALUES,
            "lease": (0, *LEASES),
        }
        target = self._random.randrange(len(operands))
        name = list(operands)[target]
        fields = {"target": target, "result": self._random.randrange(4), **self._keys(0.25)}
        return fields | self._some(0.95, **{name: operands[name]})

    def transaction(self, depth: int = 0) -> Fields:
        def operation() -> Fields:
            name, make = self._random.choices(
                (
                    ("request_range", self.range),
                    ("request_put", self.put),
                    ("request_delete_range", self.delete),
                    ("request_txn", lambda: self.transaction(depth + 1)),
                ),
                (3, 4, 1.5, 1 if depth < 2 else 0),
            )[0]
            return {name: make()}

        return {
            "compare": [self._comparison() for _ in range(self._random.randrange(3))],
            "success": [operation() for _ in range(self._random.randrange(4))],
            "failure": [operation() for _ in range(self._random.randrange(3))],
        }

    def watch(self) -> Fields:
        # At the compacted revision itself, etcd has lost the previous values.
        starts = [each for each in self._recent() if each != self.compacted] or [0]
        fields = self._keys(0.7) | self._some(0.5, start_revision=starts, prev_kv=(True,))
        fields |= self._some(0.2, filters=([0], [1], [0, 1]), watch_id=(1, 1000, 1001))
        return fields

    def next(self) -> tuple[str, Fields]:
        """The name of a call, and its request."""
        choose = self._random.choice
        calls = (
            ("Range", self.range, 20),
            ("Put", self._single_put, 25),
            ("DeleteRange", self.delete, 4),
            ("Txn", self.transaction, 30),
            ("Compact", lambda: {"revision": choose((*self._recent(), FUTURE))}, 1),
            ("LeaseGrant", lambda: {"ID": choose(LEASES), "TTL": choose((900, 10**10))}, 6),
            ("LeaseRevoke", lambda: {"ID": choose(LEASES)}, 1.5),
            ("LeaseTimeToLive", lambda: {"ID": choose(LEASES), "keys": choose((0, 1))}, 3),
            ("LeaseLeases", dict, 1),
            ("LeaseKeepAlive", lambda: {"ID": choose(LEASES)}, 2),
            ("Watch", self.watch, 4),
            ("cancel", dict, 2),
        )
        weights = [weight for *_, weight in calls]
        name, make, _ = self._random.choices(calls, weights)[0]
        return name, make()
