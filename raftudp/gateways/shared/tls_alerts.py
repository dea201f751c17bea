"""Builds the TLS alert for a client whose certificate OpenSSL accepted but the gateway refuses.

Python's `ssl` module can neither run a custom certificate check during a handshake nor send an
alert, so the TLS record is built here. The alert only explains the refusal; the client is refused
even if no alert can be sent.
"""

from __future__ import annotations

import os
import re
import ssl
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Final

from cryptography.hazmat.primitives.ciphers.aead import AESGCM, ChaCha20Poly1305
from cryptography.hazmat.primitives.hashes import SHA256, SHA384
from cryptography.hazmat.primitives.kdf.hkdf import HKDFExpand

from raftudp.gateways.shared.tls_refusals import TlsReason

_DESCRIPTIONS: Final = {
    TlsReason.EXPIRED: ssl.ALERT_DESCRIPTION_CERTIFICATE_EXPIRED,
    TlsReason.UNKNOWN_AUTHORITY: ssl.ALERT_DESCRIPTION_UNKNOWN_CA,
    TlsReason.REVOKED: ssl.ALERT_DESCRIPTION_CERTIFICATE_REVOKED,
}
_FATAL: Final = 2
_ALERT: Final = b"\x15"
_PLAIN_HEADER: Final = _ALERT + b"\x03\x03\x00\x02"
_ENCRYPTED_HEADER: Final = b"\x17\x03\x03\x00\x13"
_NONCE_BYTES: Final = 12
_SECRET: Final = re.compile(rb"SERVER_TRAFFIC_SECRET_0 \w+ (\w+)")


class AlertWriter:
    """Builds the TLS alert that tells a client why its handshake was refused."""

    def __init__(self, tls: ssl.SSLObject) -> None:
        self._tls = tls
        self._secret = b""

    @contextmanager
    def noting_secret(self) -> Iterator[None]:
        """Capture the TLS secret that OpenSSL logs during this block. TLS 1.3 needs it to encrypt
        the alert.
        """
        # TLS 1.3 encrypts alerts, and OpenSSL tells the key only to a file. That is a pipe, which
        # exists only during this step of the handshake.
        with ExitStack() as stack:
            if not self._secret:
                with suppress(OSError):  # too many open files
                    read, write = os.pipe()
                    stack.callback(self._read_secret, read, write)
                    self._tls.context.keylog_filename = f"/dev/fd/{write}"
            yield

    def _read_secret(self, read: int, write: int) -> None:
        self._tls.context.keylog_filename = None  # type: ignore[assignment]  # it is documented
        os.close(write)
        os.set_blocking(read, False)
        with os.fdopen(read, "rb", buffering=0) as pipe:
            if found := _SECRET.search(pipe.read() or b""):
                self._secret = bytes.fromhex(found[1].decode())

    def record(self, reason: TlsReason) -> bytes:
        """Return the alert as a TLS record. The caller must send it in place of the output of the
        handshake's last step, and send nothing after it.

        The result is empty if the record must be encrypted and the key is unknown. See RFC 8446,
        sections 5.2 and 7.3.
        """
        alert = bytes((_FATAL, _DESCRIPTIONS.get(reason, ssl.ALERT_DESCRIPTION_BAD_CERTIFICATE)))
        if self._tls.version() == "TLSv1.2":
            return b"" if self._tls.session_reused else _PLAIN_HEADER + alert
        if not self._secret or (cipher := self._tls.cipher()) is None:
            return b""
        name, _, key_bits = cipher
        key = self._expand(b"tls13 key", key_bits // 8)
        nonce = self._expand(b"tls13 iv", _NONCE_BYTES)  # the nonce of record number 0
        encryptor = ChaCha20Poly1305(key) if "CHACHA20" in name else AESGCM(key)
        return _ENCRYPTED_HEADER + encryptor.encrypt(nonce, alert + _ALERT, _ENCRYPTED_HEADER)

    def _expand(self, label: bytes, size: int) -> bytes:
        digest = SHA384() if len(self._secret) == SHA384.digest_size else SHA256()
        return HKDFExpand(digest, size, bytes((0, size, len(label), *label, 0))).derive(
            self._secret
        )
