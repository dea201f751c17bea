"""The log of a gateway, with its audit lines."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from itertools import repeat
from pathlib import Path
from select import PIPE_BUF
from typing import Final

from raftudp.client.inspection.json_fields import lease_text
from raftudp.gateways.shared.audit_words import Operation, Outcome
from raftudp.gateways.shared.log_backlog import LogBacklog
from raftudp.limits import KIB
from raftudp.server.runtime.log.key_fields import (
    LISTED_BYTES_MAXIMUM,
    LineFields,
    key_text,
    numbered,
    split_lists,
)
from raftudp.server.runtime.log.loggers import new_logger, standard_output
from raftudp.server.runtime.setting import LogFormat

OTHER_BYTES_MAXIMUM: Final = 128 * KIB
"""Size of the unwritten log output at or above which new lines are dropped, except for audit
lines.
"""
URGENT_BYTES_MAXIMUM: Final = 512 * KIB
STALLED: Final = "this gateway can't write its audit log: check the reader of its standard output"
_SHORT_KEYS_BYTES: Final = LISTED_BYTES_MAXIMUM // 6
"""The size up to which any keys fit into one line. A byte takes up to six characters in JSON."""

type AuditedTtl = float | Mapping[bytes, float] | None
"""The time to live in seconds that a write gives all its keys, or the time of each key that gets
one. None if no key expires.
"""


class _OtherLines:
    """A file-like object for all lines but audit lines. It drops them if the backlog is large."""

    def __init__(self, backlog: LogBacklog) -> None:
        self._backlog = backlog
        self.flush = backlog.flush

    def write(self, text: str) -> None:
        if self._backlog.size_bytes < OTHER_BYTES_MAXIMUM:
            self._backlog.write(text)
        else:
            self._backlog.drop(text)


class _AuditLines:
    """A file-like object for audit lines. It can join several lines into one write."""

    def __init__(self, backlog: LogBacklog) -> None:
        self._backlog = backlog
        self.flush = backlog.flush
        self._held: str | None = None

    def hold(self) -> None:
        self._held = ""

    def write(self, text: str) -> None:
        if self._held is None:
            self._backlog.write(text)
        elif len(self._held) + len(text) <= PIPE_BUF:
            self._held += text
        else:  # a pipe can mix a longer write with the lines of other processes
            self._backlog.write(self._held)
            self._held = text

    def release(self) -> None:
        if self._held:
            self._backlog.write(self._held)
        self._held = None


class GatewayLog:
    """A logger with the methods of structlog's, which also writes audit lines."""

    def __init__(
        self, log_format: LogFormat, log_level: str, descriptor: int | None = None
    ) -> None:
        """Log to `descriptor`, or by default to standard output."""
        descriptor = standard_output() if descriptor is None else descriptor
        self._backlog = backlog = LogBacklog(descriptor, log_format)
        self.drain = backlog.drain
        self.finish = backlog.finish

        self._audit_lines = _AuditLines(backlog)
        self._audit_log = new_logger(log_format, log_level, descriptor, self._audit_lines)
        log = new_logger(log_format, log_level, descriptor, _OtherLines(backlog))
        self.debug = log.debug
        self.info = log.info
        self.warning = log.warning
        self.error = log.error
        self.exception = log.exception

        self.has_debug = log_level.lower() == "debug"
        """Whether lines of the level `debug` are written."""
        self._has_info = self.has_debug or log_level.lower() == "info"

    def is_behind(self, *, is_urgent: bool = False) -> bool:
        """Whether a request that needs an audit line must wait for `drain` before it begins.

        An urgent request (a sign-in or the renewal of a lock) waits only if more than
        `URGENT_BYTES_MAXIMUM` are unwritten, because readers and lock holders depend on it.
        """
        allowed_bytes = URGENT_BYTES_MAXIMUM if is_urgent else 0
        return self._has_info and self._backlog.size_bytes > allowed_bytes

    def is_stalled(self, timeout_s: float) -> bool:
        """Whether the backlog blocks write requests, and its oldest line is older than
        `timeout_s`.
        """
        return self.is_behind() and self._backlog.delay_s() > timeout_s

    def hold_changes(self) -> None:
        """Buffer the next audit lines until `write_changes` is called, so that several lines share
        a system call.
        """
        self._audit_lines.hold()

    def write_changes(self) -> None:
        """Write the audit lines that were buffered since `hold_changes`, and stop buffering. Call
        this before the audited requests are answered.
        """
        self._audit_lines.release()

    def audit(
        self, token_name: str, address: str, operation: str, outcome: Outcome, **fields: object
    ) -> None:
        """Write an audit line. `fields` must not contain values or secrets."""
        self._audit_log.info(
            "audit",
            message=f"{operation} by {token_name}: {outcome}.",
            token_name=token_name,
            address=address,
            operation=str(operation),  # the text format would show an enum's `repr`
            outcome=str(outcome),
            **fields,
        )

    def audit_change(
        self,
        change: tuple[str, str, Operation, Outcome],
        keys: Sequence[bytes],
        size_bytes: int,
        leases: Sequence[int] = (),
        ttl_s: AuditedTtl = None,
    ) -> None:
        """Write the audit lines of a write: usually one, but more for many keys, leases or times.

        `change` is the tuple (token name, address, operation, outcome). `leases` has the lease of
        each key, or 0 for a key without one; it may be empty if no key has one. For a write
        without keys, it has the lease that the write is about.
        """
        token_name, address, operation, outcome = change
        if ttl_s and isinstance(ttl_s, Mapping):
            self._audit_parts(change, _lines_by_time(keys, ttl_s), size_bytes)
            return

        texts = list(map(key_text, keys))
        expiry = {} if ttl_s is None else {"ttl_s": ttl_s}

        key_count = len(keys)
        fits = key_count == 1 or sum(map(len, keys)) + key_count <= _SHORT_KEYS_BYTES
        if fits and not any(leases):  # the usual case, and faster
            self.audit(
                token_name, address, operation, outcome, keys=texts, bytes=size_bytes, **expiry
            )
            return

        lines = [line | expiry for line in _lines_by_lease(texts, leases)]
        self._audit_parts(change, lines, size_bytes)

    def _audit_parts(
        self, change: tuple[str, str, Operation, Outcome], lines: list[LineFields], size_bytes: int
    ) -> None:
        token_name, address, operation, outcome = change
        for line in numbered(lines):
            self.audit(token_name, address, operation, outcome, **line, bytes=size_bytes)
            size_bytes = 0  # so that a sum over all lines is right

    def audit_users(
        self, path: Path, rights_by_user: Mapping[str, Mapping[str, list[str]]]
    ) -> None:
        """Write an audit line for a load of the users file, and then lines with the rights of each
        user, which are given as by `Rights.fields`.
        """
        self._audit_log.info(
            "audit",
            message="load-users: done.",
            operation="load-users",
            outcome="done",
            path=str(path),
            users=len(rights_by_user),
        )

        for name, rights in rights_by_user.items():
            for line in numbered(split_lists(rights)):
                self._audit_log.info(
                    "audit",
                    message=f"load-user {name!r}: done.",
                    operation="load-user",
                    outcome="done",
                    path=str(path),
                    user=name,
                    **line,
                )


def _lines_by_lease(keys: Sequence[str], leases: Sequence[int]) -> list[LineFields]:
    """The fields `keys` and `lease` for each line of a write. A line's keys have the same lease."""
    keys_by_lease: dict[int, list[str]] = {lease: [] for lease in leases or [0]}
    for key, lease in zip(keys, leases or repeat(0), strict=False):
        keys_by_lease[lease].append(key)

    lines = []
    for lease, own_keys in keys_by_lease.items():
        for line in split_lists({"keys": own_keys}):
            if lease:
                line["lease"] = lease_text(lease)
            lines.append(line)
    return lines


def _lines_by_time(keys: Sequence[bytes], ttls_s: Mapping[bytes, float]) -> list[LineFields]:
    """The fields `keys` and `ttl_s` for each line of a write. A line's keys have the same time."""
    keys_by_time: dict[float | None, list[str]] = defaultdict(list)
    for key in keys:
        keys_by_time[ttls_s.get(key)].append(key_text(key))

    lines = []
    for ttl_s, own_keys in keys_by_time.items():
        for line in split_lists({"keys": own_keys}):
            if ttl_s is not None:
                line["ttl_s"] = ttl_s
            lines.append(line)
    return lines
