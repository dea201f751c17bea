"""The operations of a benchmark: writes and reads of its own keys."""

from collections.abc import Iterator
from itertools import cycle, islice
from random import Random
from typing import Final, NamedTuple

from raftudp.client.requests import Get
from raftudp.core.store.commands import Put
from raftudp.errors import ConfigurationError

KEY_PREFIX: Final = b"benchmark-"
"""The prefix of the benchmark's keys, which keeps them apart from users' keys. Short keys have only
a part of the prefix.
"""
KEYS_DEFAULT: Final = 10_000
CHOICES: Final = 8_192
"""The length of the random sequence of reads and writes that a mixed workload computes in advance,
and then repeats.
"""

type LoadOperation = Put | Get


class Workload(NamedTuple):
    """The kinds and sizes of operations."""

    key_bytes: int
    value_bytes: int
    read_share: float
    """The share of reads, from 0 (only writes) to 1 (only reads)."""
    keys: int
    """The number of different keys. They are used in random order."""

    def check(self) -> None:
        """Raise ConfigurationError if there are fewer than `keys` different keys of `key_bytes`
        digits.
        """
        if self.keys > 10**self.key_bytes:
            raise ConfigurationError(
                f"there are no {self.keys:,} different keys of {self.key_bytes} bytes; "
                f"choose --keys {10**self.key_bytes} or fewer, or a greater --key-bytes"
            )

    def key(self, number: int) -> bytes:
        """The key with this number. It has exactly the configured length."""
        digits = b"%0*d" % (min(len(str(self.keys - 1)), self.key_bytes), number)
        prefix = KEY_PREFIX[: self.key_bytes - len(digits)]
        return prefix + digits.rjust(self.key_bytes - len(prefix), b"0")

    def puts(self) -> list[Put]:
        """A write for each key, in random order."""
        random = Random(1)  # noqa: S311  # only the order matters, and that it is the same each time
        value = random.randbytes(self.value_bytes)
        puts = [Put(self.key(number), value) for number in range(self.keys)]
        random.shuffle(puts)
        return puts

    def operations(self, puts: list[Put]) -> Iterator[LoadOperation]:
        """An endless sequence of operations on the keys of `puts`."""
        if self.read_share == 0:
            return cycle(puts)
        gets = [Get(put.key) for put in puts]
        if self.read_share == 1:
            return cycle(gets)
        return self._mixed(cycle(puts), islice(cycle(gets), self.keys // 2, None))

    def _mixed(self, puts: Iterator[Put], gets: Iterator[Get]) -> Iterator[LoadOperation]:
        random = Random(2)  # noqa: S311  # likewise
        reads = [random.random() < self.read_share for _ in range(CHOICES)]
        for is_read in cycle(reads):
            yield next(gets) if is_read else next(puts)
