"""Why callers are refused by TLS: the reasons, their metric and their lines in the log."""

import ssl
from collections import defaultdict
from enum import StrEnum, auto
from typing import Final, NamedTuple

from raftudp.gateways.shared.gateway_log import GatewayLog

LOG_INTERVAL_S: Final = 60
LOGGED_ADDRESSES_MAXIMUM: Final = 10
"""Maximum number of client addresses that are logged for each `TlsReason` within `LOG_INTERVAL_S`.
The limit is needed because anybody who reaches the port can cause refusals.
"""
_TIME_ERRORS: Final = (9, 10)
_ISSUER_ERRORS: Final = (2, 7, 18, 19, 20, 21)
"""OpenSSL's `X509_V_ERR_` codes which mean that no trusted authority has issued a certificate."""


class TlsReason(StrEnum):
    """Why TLS has refused a client. The value is the metric's label `reason`."""

    EXPIRED = auto()
    UNKNOWN_AUTHORITY = auto()
    REVOKED = auto()
    NAME_NOT_ALLOWED = auto()
    INVALID_CERTIFICATE = auto()
    NO_CERTIFICATE = auto()
    PLAIN_TEXT = auto()
    CLIENT_ALERT = auto()
    PROTOCOL = auto()


class TlsRefusal(NamedTuple):
    """Why one caller is refused."""

    reason: TlsReason
    text: str


WITHOUT_CERTIFICATE: Final = TlsRefusal(TlsReason.NO_CERTIFICATE, "it has sent no certificate")
WITHOUT_TLS: Final = TlsRefusal(
    TlsReason.PLAIN_TEXT, "it does not use TLS. Give it a URL with https://"
)


def refusal_of(error: ssl.SSLError) -> TlsRefusal:
    """Explains why OpenSSL has ended a handshake."""
    if isinstance(error, ssl.SSLCertVerificationError):
        if error.verify_code in _ISSUER_ERRORS:
            text = f"its authority is not in --tls-client-ca-file ({error.verify_message})"
            return TlsRefusal(TlsReason.UNKNOWN_AUTHORITY, text)
        reason = (
            TlsReason.EXPIRED
            if error.verify_code in _TIME_ERRORS
            else TlsReason.INVALID_CERTIFICATE
        )
        return TlsRefusal(reason, f"its certificate is not valid ({error.verify_message})")

    words = (error.reason or "unknown error").lower().replace("_", " ")
    if " alert " in words:
        text = f"it has ended the handshake ({words}). Check that it trusts this gateway"
        return TlsRefusal(TlsReason.CLIENT_ALERT, text)
    if words in ("http request", "https proxy request", "wrong version number"):
        return WITHOUT_TLS
    return TlsRefusal(TlsReason.PROTOCOL, f"the handshake has failed ({words})")


class TlsRefusals:
    """Counts all TLS refusals. In each `LOG_INTERVAL_S`, it logs the first refusal for each address
    and reason, for up to `LOGGED_ADDRESSES_MAXIMUM` addresses per reason.
    """

    def __init__(self, log: GatewayLog) -> None:
        self._log = log
        self.counts = dict.fromkeys(TlsReason, 0)
        self._logged: defaultdict[TlsReason, set[str]] = defaultdict(set)
        self._interval_end_s = float("-inf")

    def note(self, refusal: TlsRefusal, address: str, now_s: float) -> None:
        """Count a refusal, and log it if the rate limit allows. `now_s` is the monotonic time."""
        self.counts[refusal.reason] += 1

        if now_s >= self._interval_end_s:
            self._interval_end_s = now_s + LOG_INTERVAL_S
            self._logged.clear()

        logged = self._logged[refusal.reason]
        if address not in logged and len(logged) < LOGGED_ADDRESSES_MAXIMUM:
            logged.add(address)
            self._log.warning(
                "tls_refused",
                message="A client was refused.",
                address=address,
                reason=refusal.reason.value,
                error=refusal.text,
                total=self.counts[refusal.reason],
            )
