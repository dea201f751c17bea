"""Logs refused requests, and callers that still use the older token of a rotation."""

from typing import Final

from raftudp.common.clock import boot_us
from raftudp.gateways.shared.access.rights import KeyRight, Right
from raftudp.gateways.shared.authentication import ValidToken
from raftudp.gateways.shared.gateway_log import GatewayLog
from raftudp.gateways.shared.responses import HttpError
from raftudp.limits import KEY_BYTES_MAXIMUM
from raftudp.server.runtime.log.key_fields import key_text
from raftudp.server.runtime.log.telemetry import RateLimit

OLD_TOKEN_INTERVAL_US: Final = 60_000_000
OLD_TOKEN_ADDRESSES_MAXIMUM: Final = 1_024
"""Maximum number of `old_token_used` lines with an address in one interval. Beyond it, each name
gets one more line, without an address.
"""


class AccessLog:
    """Writes one gateway's lines about access that callers can repeat at will. So their rate is
    limited.
    """

    def __init__(self, log: GatewayLog) -> None:
        self._log = log
        self._limit = RateLimit()
        self._old_uses: set[tuple[str, str | None]] = set()
        """The names and addresses that have an `old_token_used` line in the current interval."""
        self._interval_end_us = 0

    def refusal(self, route: str, token_name: str | None, address: str, error: HttpError) -> None:
        """Log a refused request. `token_name` is None unless the caller has proved that name."""
        # Each kind has its own limit, so that requests without a token can't hide the others.
        if token_name:
            kind = "known"
        elif "claimed_name" in error.log_fields:
            kind = "claimed"
        else:
            kind = "unknown"

        if self._limit.allows(kind, boot_us()):
            self._log.warning(
                "http_refused",
                message=f"A request ended with status {error.status}.",
                route=route,
                status=error.status,
                token_name=token_name,
                address=address,
                error=str(error.__cause__ or error),
                **error.log_fields,
                **self._limit.take_suppressed(kind),
            )

    def note_use(self, identity: ValidToken, address: str | None) -> None:
        """Log the use of a token that has a successor, once per interval for each address."""
        if not identity.is_old:
            return

        now_us = boot_us()
        if now_us >= self._interval_end_us:
            self._interval_end_us = now_us + OLD_TOKEN_INTERVAL_US
            self._old_uses.clear()

        name = identity.name
        if len(self._old_uses) >= OLD_TOKEN_ADDRESSES_MAXIMUM:
            address = None
        if (name, address) not in self._old_uses:
            self._old_uses.add((name, address))
            message = f"A caller uses the older of the two tokens of {name}."
            self._log.warning("old_token_used", message=message, token_name=name, address=address)


def denial_fields(
    right: Right | KeyRight, key: bytes | None, end: bytes = b""
) -> dict[str, object]:
    """The log fields for a right that a caller lacks for `key`, or for the range up to `end`."""
    # Rights may be checked before the length. A range can begin or end just after the longest key.
    length = KEY_BYTES_MAXIMUM + 1
    fields: dict[str, object] = {"right": right.value, "key": None}
    if key is not None:
        fields["key"] = key_text(key[:length])
    if end:
        fields["range_end"] = key_text(end[:length])
    return fields
