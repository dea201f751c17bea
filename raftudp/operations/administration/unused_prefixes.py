"""Finds the values of --keep that match no key, and the prefixes that were probably meant."""

from bisect import bisect_left
from collections.abc import Iterable, Sequence
from difflib import get_close_matches
from typing import Final

from raftudp.core.store.keys.intervals import prefix_end
from raftudp.operations.administration.backup_file import shown_key

CANDIDATES_MAXIMUM: Final = 2_000
"""The limit on the candidates collected for the "Did you mean" hint of one unmatched --keep prefix.
Keys that sort next to the prefix are added even beyond it. Without a limit, each of a million keys
without a slash could become a candidate.
"""
_CANDIDATES_PER_SECTION: Final = 100
_SIMILARITY_MINIMUM: Final = 0.75


class UnusedPrefixes:
    """Tracks the values of --keep that have matched no key so far."""

    def __init__(self, prefixes: Iterable[bytes]) -> None:
        self._candidates: dict[bytes, set[bytes]] = {one: set() for one in prefixes}

    def see(self, keys: Sequence[bytes]) -> None:
        """Drop the prefixes that match one of these sorted keys. Collect suggestions for the
        rest.
        """
        for prefix, candidates in list(self._candidates.items()):
            at = bisect_left(keys, prefix)
            if at < len(keys) and keys[at].startswith(prefix):
                del self._candidates[prefix]
                continue

            # The usual mistakes, a late letter or the first slash, are found among any number of
            # keys.
            for variant in (prefix, b"/" + prefix, prefix.lstrip(b"/")):
                at = bisect_left(keys, variant)
                neighbours = keys[max(0, at - 1) : at + 1]
                candidates.update(_cut_like(prefix, key) for key in neighbours)

            at = 0
            for _ in range(min(_CANDIDATES_PER_SECTION, CANDIDATES_MAXIMUM - len(candidates))):
                if at < len(keys):
                    candidate = _cut_like(prefix, keys[at])
                    candidates.add(candidate)
                    at = bisect_left(keys, prefix_end(candidate))

    def warnings(self) -> list[str]:
        """One warning for each prefix that has matched no key."""
        lines = []
        for prefix, candidates in self._candidates.items():
            shown = shown_key(prefix)
            others = list(map(shown_key, candidates))
            similar = get_close_matches(shown, others, n=1, cutoff=_SIMILARITY_MINIMUM)
            hint = f" Did you mean {similar[0]}?" if similar else ""
            lines.append(
                f"Warning: --keep {shown} matches no key of the cluster or the backup.{hint}"
            )
        return lines


def _cut_like(prefix: bytes, key: bytes) -> bytes:
    """Cut `key` after as many slash-separated components as `prefix` has."""
    parts = 1 + prefix.strip(b"/").count(b"/")
    if key.startswith(b"/"):
        parts += 1
    rest = key.split(b"/", parts)[parts:]
    return key.removesuffix(b"".join(rest))
