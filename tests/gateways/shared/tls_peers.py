"""A gateway's TLS files, and a caller that connects with TLS."""

import ssl
from contextlib import suppress
from pathlib import Path
from typing import Any

from raftudp.gateways.shared.certificate import Certificate
from raftudp.gateways.shared.settings import GatewaySettings
from tests.gateways.shared.authority import Authority, write_bundle

DAY_S = 86_400
VERSIONS = (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3)


class Gateway:
    """The files of a gateway that trusts the authority `old`."""

    def __init__(self, directory: Path, **options: Any) -> None:
        self.old = Authority(directory, "old")
        self.new = Authority(directory, "new")
        self.pair = self.old.issue("server")
        self.bundle = directory / "bundle"
        settings = GatewaySettings(
            (),
            None,
            directory,
            tls_key_file=self.pair[1],
            tls_client_ca_file=self.bundle,
            has_http2=True,
            **options,
        )
        self.certificate = Certificate(self.pair[0], settings)
        self.trust(self.old.file)

    def trust(self, *files: Path) -> None:
        write_bundle(self.bundle, *files)
        self.certificate.load()

    def days_left(self, file: str) -> tuple[int, int]:
        """Until the warning, and until the end."""
        expiry = self.certificate.expiries[file]
        times_s = expiry.warning_s, expiry.expires_s
        warning, end = (round((at_s - self.old.issued_s) / DAY_S) for at_s in times_s)
        return warning, end

    def accepts(self, connection: ssl.SSLObject, days_later: int = 0) -> bool:
        return not self.certificate.check_new(connection, self.old.issued_s + days_later * DAY_S)

    def still_trusts(self, connection: ssl.SSLObject) -> bool:
        return not self.certificate.check_open(connection)

    def revoke(self, lists: bytes) -> None:
        path = self.bundle.with_name("crl")
        path.write_bytes(lists)
        self.certificate.load_revoked(path)


class Caller:
    """It names no host, and offers the session of its last connection."""

    def __init__(self, pair: tuple[Path, Path] | None, version: ssl.TLSVersion = VERSIONS[1]):
        self._context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self._context.check_hostname = False
        self._context.verify_mode = ssl.CERT_NONE
        self._context.maximum_version = version
        self._context.set_alpn_protocols(["h2"])
        if pair is not None:
            self._context.load_cert_chain(*pair)
        self.end: ssl.SSLObject | None = None

    def connect(self, gateway: Gateway) -> ssl.SSLObject:
        """Returns the gateway's end. Raises SSLError."""
        up = ssl.MemoryBIO()
        down = ssl.MemoryBIO()
        session = self.end and self.end.session
        self.end = self._context.wrap_bio(down, up, session=session)
        theirs = gateway.certificate.context.wrap_bio(up, down, server_side=True)
        for end in (self.end, theirs) * 3:
            with suppress(ssl.SSLWantReadError):
                end.read()
        assert theirs.selected_alpn_protocol() == "h2"
        return theirs
