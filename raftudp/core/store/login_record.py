"""What the cluster stores about the logins and browser sessions of one user name.

A record only grows, and merging copies (`merged`) gives the same result in any order. So gateways
can change their copies without a quorum, and write them back after the cluster has lost data.
"""

import json
from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass, field

from raftudp.limits import SIGN_OUTS_MAXIMUM


@dataclass(frozen=True, slots=True)
class LoginRecord:
    """Records which logins and browser sessions of one user name have ended. It contains no
    secrets.
    """

    counters: Mapping[tuple[str, str], int] = field(default_factory=dict)
    """The counters that invalidate logins, by (password ID, ID of the users file with that
    password). A counter divided by 2 is the number of times that the logins were ended. The counter
    is odd while the password is in use.
    """
    signed_out: tuple[int, ...] = ()
    """The IDs of the latest browser sessions that have signed out, sorted. A session's ID is the
    time at which it expires.
    """

    def counter(self, passwords: Collection[str]) -> int:
        """The highest counter of these password IDs."""
        counts = [count for (password, _), count in self.counters.items() if password in passwords]
        return max(counts, default=0)

    def is_signed_out(self, session: int) -> bool:
        """Whether a browser session has signed out. If `signed_out` is full, all sessions older
        than its first one count too, because they may have been dropped from it.
        """
        ended = self.signed_out
        if session in ended:
            return True
        is_full = len(ended) >= SIGN_OUTS_MAXIMUM
        return is_full and session < ended[0]

    def merged(self, other: LoginRecord) -> LoginRecord:
        """Combine two records: the higher of each counter, and the latest sign-outs of both."""
        counters = dict(self.counters)
        for key, other_count in other.counters.items():
            own_count = self.counters.get(key, 0)
            counters[key] = max(other_count, own_count)

        sessions = sorted({*self.signed_out, *other.signed_out})
        latest_sessions = sessions[-SIGN_OUTS_MAXIMUM:]
        return LoginRecord(counters, tuple(latest_sessions))


def encode_logins(record: LoginRecord) -> bytes:
    """Encode a `LoginRecord` as the JSON value that is stored under its key."""
    counters = [(*key, count) for key, count in sorted(record.counters.items())]
    return json.dumps({"counters": counters, "signed_out": record.signed_out}).encode()


def decode_logins(value: bytes | None) -> LoginRecord:
    """Decode a record. An absent or damaged one is empty, so gateways replace it by their
    copies.
    """
    with suppress(ValueError, TypeError, LookupError, OverflowError, RecursionError):
        fields = json.loads(value or b"")
        counters = {
            (str(password), str(file)): int(count) for password, file, count in fields["counters"]
        }
        signed_out = sorted(map(int, fields["signed_out"]))
        return LoginRecord(counters, tuple(signed_out))
    return LoginRecord()
