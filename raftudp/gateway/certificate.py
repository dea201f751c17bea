"""The certificate for HTTPS, which can be replaced while the server runs."""

from __future__ import annotations

import ssl
from pathlib import Path

from raftudp.errors import ConfigurationError


class Certificate:
    """A certificate and its key, from two files in PEM format."""

    def __init__(self, certificate_file: Path, key_file: Path | None) -> None:
        """Raises ConfigurationError."""
        self._certificate_file = certificate_file
        self._key_file = key_file
        self.context = self._latest = self._load()
        """For the server. New connections get the latest certificate."""
        self.context.sni_callback = self._use_latest

    def reload(self) -> None:
        """Read the files again. After a ConfigurationError, the last certificate stays in use."""
        self._latest = self._load()

    def _use_latest(self, connection: ssl.SSLObject | ssl.SSLSocket, *_: object) -> None:
        """OpenSSL calls this in each handshake, also if the caller names no host."""
        connection.context = self._latest

    def _load(self) -> ssl.SSLContext:
        """A new context each time: one that failed to load a key can't be used any more."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.set_ciphers("ECDHE+AESGCM:ECDHE+CHACHA20")
        try:
            # Without a password, OpenSSL would ask for one at the terminal.
            context.load_cert_chain(self._certificate_file, self._key_file, password="")
        except OSError as error:
            raise ConfigurationError(
                f"{self._certificate_file} and {self._key_file} can't be used for HTTPS"
                f" ({error.strerror}): give a certificate and its key in PEM format, without a"
                " password"
            ) from None
        return context
