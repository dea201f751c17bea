"""What a token allows."""

from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from raftudp.core.store.keys.visibility import APPLICATION_KEYS, USER_KEYS


class Right(StrEnum):
    """The rights that are not about keys."""

    CALL = "call"
    ASK = "ask"
    STATUS = "status"
    WHY = "why"
    ADMINISTER = "administer"
    """The administrator's right, which only the gateway's token file gives."""


class KeyRight(StrEnum):
    """The rights that a token has for some keys."""

    READ = "read"
    WRITE = "write"


GRANTABLE: Final = (Right.CALL, Right.ASK, Right.STATUS, Right.WHY)


@dataclass(frozen=True, slots=True)
class KeySet:
    """The keys that begin with one of `prefixes`, but not with `excluded`."""

    prefixes: tuple[bytes, ...]
    excluded: bytes = USER_KEYS.hidden[0]

    def __contains__(self, key: bytes) -> bool:
        return key.startswith(self.prefixes) and not key.startswith(self.excluded)

    def includes(self, other: KeySet) -> bool:
        """Whether each key of the other set is in this one."""
        if not self.excluded.startswith(other.excluded):
            return False
        return all(prefix.startswith(self.prefixes) for prefix in other.prefixes)

    def below(self, prefix: bytes) -> KeySet:
        """The subset of keys that begin with `prefix`. The prefixes of the result are sorted, and
        none begins with another one.
        """
        common = (
            max(own, prefix)
            for own in self.prefixes
            if own.startswith(prefix) or prefix.startswith(own)
        )
        kept: list[bytes] = []
        for each in sorted(common):
            if not each.startswith((*kept[-1:], self.excluded)):
                kept.append(each)
        return KeySet(tuple(kept), self.excluded)


@dataclass(frozen=True, slots=True)
class Rights:
    """All that one token allows."""

    read: KeySet
    write: KeySet
    """The keys that the token may write, and the locks that it may take. Reading is not implied."""
    others: frozenset[Right]

    def includes(self, other: Rights) -> bool:
        """Whether these rights allow all that the other ones do."""
        return self == other or (
            self.read.includes(other.read)
            and self.write.includes(other.write)
            and self.others >= other.others
        )

    def fields(self) -> dict[str, list[str]]:
        """The rights as fields of a JSON object."""
        return {
            "read": [prefix.decode() for prefix in self.read.prefixes],
            "write": [prefix.decode() for prefix in self.write.prefixes],
            "rights": [right.value for right in Right if right in self.others],
        }


_ALL_KEYS: Final = KeySet((b"",), *APPLICATION_KEYS.hidden)
ALL_RIGHTS: Final = Rights(_ALL_KEYS, _ALL_KEYS, frozenset(Right))
"""The rights of the administrator."""
