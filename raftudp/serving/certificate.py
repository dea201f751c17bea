"""The certificate for HTTPS, which can be replaced while the server runs."""

from __future__ import annotations

import ssl
from pathlib import Path

from raftudp.errors import ConfigurationError
from raftudp.serving.settings import ServerSettings


class Certificate:
    """A certificate and its key, from two files in PEM format."""

    def __init__(self, certificate_file: Path, settings: ServerSettings) -> None:
        """Raises ConfigurationError."""
        self._certificate_file = certificate_file
        self._key_file = settings.tls_key_file
        self._settings = settings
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
        if self._settings.has_http2:
            # The first that the caller offers is used. A proxy offers both, and needs h2 for gRPC.
            context.set_alpn_protocols(["h2", "http/1.1"])
        if (authorities := self._settings.tls_client_ca_file) is not None:
            context.verify_mode = ssl.CERT_OPTIONAL
            try:
                context.load_verify_locations(authorities)
            except OSError as error:
                raise ConfigurationError(
                    f"{authorities} can't be used to check clients ({error.strerror}): give the"
                    " certificates of authorities in PEM format"
                ) from None
        return context
