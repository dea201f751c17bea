"""The log of a gateway. Each write request has an audit line, so those lines have a fast path."""

from __future__ import annotations

import json
import time
from base64 import b64encode
from collections.abc import Sequence
from functools import lru_cache
from json.encoder import encode_basestring_ascii as quoted
from select import PIPE_BUF
from typing import Final

from raftudp.client.inspection.json_fields import text_or_base64
from raftudp.gateways.shared.log_backlog import LogBacklog
from raftudp.limits import KIB
from raftudp.server.runtime.log.loggers import is_console, new_logger, standard_output

OTHER_BYTES_MAXIMUM: Final = 128 * KIB
"""Size of the unwritten log output at or above which new lines are dropped, except for audit
lines.
"""
URGENT_BYTES_MAXIMUM: Final = 512 * KIB
STALLED: Final = "this gateway can't write its audit log: check the reader of its standard output"


class _OtherLines:
    """A file-like object for all lines but audit lines. It drops them if the backlog is large."""

    def __init__(self, backlog: LogBacklog) -> None:
        self._backlog = backlog
        self.flush = backlog.flush

    def write(self, text: str) -> None:
        if self._backlog.size_bytes < OTHER_BYTES_MAXIMUM:
            self._backlog.write(text)


class GatewayLog:
    """A logger with the methods of structlog's, which also writes audit lines."""

    def __init__(self, log_format: str, log_level: str, descriptor: int | None = None) -> None:
        """Log to `descriptor`, or by default to standard output."""
        descriptor = standard_output() if descriptor is None else descriptor
        self._backlog = backlog = LogBacklog(descriptor)
        self.drain = backlog.drain
        self.finish = backlog.finish

        self._audit_log = new_logger(log_format, log_level, descriptor, backlog)
        log = new_logger(log_format, log_level, descriptor, _OtherLines(backlog))
        self.debug = log.debug
        self.info = log.info
        self.warning = log.warning
        self.error = log.error
        self.exception = log.exception

        self.has_debug = log_level.lower() == "debug"
        """Whether lines of the level `debug` are written."""
        self._has_info = self.has_debug or log_level.lower() == "info"
        self._json = None if is_console(log_format, descriptor) else backlog
        self._held: str | None = None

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
        """Buffer the next JSON lines of `audit_change` until `write_changes` is called, so that
        several lines share a system call.
        """
        self._held = ""

    def write_changes(self) -> None:
        """Write the audit lines that were buffered since `hold_changes`, and stop buffering. Call
        this before the audited requests are answered.
        """
        if self._held and self._json is not None:
            self._json.write(self._held)
        self._held = None

    def audit(
        self, token_name: str, address: str, operation: str, outcome: str, **fields: object
    ) -> None:
        """Write an audit line. `fields` must not contain values or secrets."""
        self._audit_log.info(
            "audit", **_audit_fields(token_name, address, operation, outcome), **fields
        )

    def audit_change(
        self, change: tuple[str, str, str, str], keys: Sequence[bytes], size_bytes: int
    ) -> None:
        """Write the audit line of a write, with its keys and size. `change` is the tuple (token
        name, address, operation, outcome).

        A JSON line is formatted here, because structlog would take four times as long.
        """
        if self._json is None:
            self.audit(*change, keys=list(map(text_or_base64, keys)), bytes=size_bytes)
        elif self._has_info:
            second, microsecond = divmod(time.time_ns() // 1_000, 1_000_000)
            line = (
                f'{{"timestamp": "{_date_and_time(second)}.{microsecond:06}Z", "event": "audit",'
                f' "level": "info", {_audit_json(change)},'
                f' "keys": [{", ".join(map(_key_json, keys))}], "bytes": {size_bytes}}}\n'
            )

            if self._held is None:
                self._json.write(line)
            elif len(self._held) + len(line) <= PIPE_BUF:
                self._held += line
            else:  # a pipe can mix a longer write with the lines of other processes
                self._json.write(self._held)
                self._held = line


def _audit_fields(token_name: str, address: str, operation: str, outcome: str) -> dict[str, str]:
    return {
        "message": f"{operation} by {token_name}: {outcome}.",
        "token_name": token_name,
        "address": address,
        "operation": operation,
        "outcome": outcome,
    }


@lru_cache(maxsize=1_024)
def _audit_json(change: tuple[str, str, str, str]) -> str:
    """The audit fields of a change as JSON, without the braces."""
    return json.dumps(_audit_fields(*change))[1:-1]


@lru_cache(maxsize=1)
def _date_and_time(second: int) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(second))


def _key_json(key: bytes) -> str:
    """Encode a key as a JSON string, or as `{"base64": ...}` if it is not UTF-8."""
    try:
        return quoted(key.decode())
    except UnicodeDecodeError:
        return f'{{"base64": "{b64encode(key).decode()}"}}'
