"""Handles access tokens in a restore: their lines in the preview, and the choice between the
cluster's tokens (--keep) and the backup's (--include).

Tokens are stored below `raftudp/`, where the replicas ignore --keep. To keep tokens, the `restore`
command therefore sends the cluster's current tokens in place of the backup's.
"""

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

from raftudp.common.key_groups import GROUPS_SHOWN
from raftudp.core.store.keys.intervals import prefix_end
from raftudp.core.store.keys.slices import RecordsSlice
from raftudp.core.store.slices import Slice
from raftudp.limits import TOKEN_RECORD_PREFIX
from raftudp.operations.administration.backup_file import shown_key

KEEP_TOKENS: Final = f"--keep {TOKEN_RECORD_PREFIX.decode()}"
TOKENS: Final = "tokens"
"""The value of --include that lets a restore replace the cluster's tokens by the backup's."""
_END: Final = prefix_end(TOKEN_RECORD_PREFIX)


def token_keys(keys: Sequence[bytes]) -> Sequence[bytes]:
    """Select the keys of access tokens from the sorted `keys`."""
    return keys[bisect_left(keys, TOKEN_RECORD_PREFIX) : bisect_left(keys, _END)]


def token_prefixes(prefixes: Iterable[bytes]) -> tuple[bytes, ...]:
    """The values of --keep that select access tokens."""
    return tuple(one for one in prefixes if one.startswith(TOKEN_RECORD_PREFIX))


class TokenChanges:
    """The keys of the access tokens that a restore adds, changes and deletes. A token is also a
    user of etcd's API.
    """

    def __init__(self) -> None:
        self.added: Final[list[bytes]] = []
        self.changed: Final[list[bytes]] = []
        self.deleted: Final[list[bytes]] = []

    def __bool__(self) -> bool:
        return bool(self.added or self.changed or self.deleted)

    def refusal(self) -> str:
        """The error for a restore that would make these changes without `--include tokens`."""
        return "\n".join(
            [
                "The backup's tokens differ from the cluster's. The restore would:",
                *self.lines(is_in_use=True),
                "To keep the cluster's tokens and passwords, add this to the same command:",
                KEEP_TOKENS,
                "To replace them by the backup's, add this instead:",
                f"--include {TOKENS}",
            ]
        )

    def lines(self, *, is_in_use: bool) -> list[str]:
        """The preview's lines about tokens. `is_in_use`: the cluster has keys."""
        result_of_adding = "can sign in again" if is_in_use else None
        kinds = (
            ("add", self.added, result_of_adding),
            ("change", self.changed, "gets its earlier password and rights"),
            ("delete", self.deleted, "can't sign in any more"),
        )

        lines = []
        for verb, keys, result in kinds:
            if keys:
                what = "1 token or user" if len(keys) == 1 else f"{len(keys)} tokens or users"
                lines.append(f"- {verb} {what}: {names_in(keys, TOKEN_RECORD_PREFIX)}")
                if result:
                    subject = "It" if len(keys) == 1 else "Each"
                    lines[-1] += f". {subject} {result}."
        return lines


def names_in(keys: Sequence[bytes], prefix: bytes) -> str:
    """List the first keys without their prefix, and count the rest, for a message."""
    first_names = [key.removeprefix(prefix) for key in keys[:GROUPS_SHOWN]]
    text = ", ".join(map(shown_key, first_names))
    if len(keys) > GROUPS_SHOWN:
        text += f", and {len(keys) - GROUPS_SHOWN} more"
    return text


def with_kept_tokens(
    slices: Iterable[Slice], prefixes: tuple[bytes, ...], kept: Mapping[bytes, bytes]
) -> Iterator[Slice]:
    """Yield `slices`, with the access tokens below `prefixes` replaced by the records in `kept`."""
    tokens = dict(kept)
    for taken in slices:
        if not (prefixes and isinstance(taken, RecordsSlice)):
            yield taken
            continue

        keys, records = taken
        start = bisect_left(keys, TOKEN_RECORD_PREFIX)
        end = bisect_left(keys, _END)
        if start:
            yield RecordsSlice(keys[:start], records[:start])

        saved = zip(keys[start:end], records[start:end], strict=True)
        tokens.update((key, record) for key, record in saved if not key.startswith(prefixes))
        if end < len(keys):
            yield from _emptied(tokens)
            yield RecordsSlice(keys[end:], records[end:])

    yield from _emptied(tokens)


def _emptied(tokens: dict[bytes, bytes]) -> Iterator[RecordsSlice]:
    # One slice for each, so that no slice gets too large.
    for key in sorted(tokens):
        yield RecordsSlice([key], [tokens.pop(key)])
