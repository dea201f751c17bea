"""What a server does with new files for TLS, and before they expire. TLS runs in memory here."""

from __future__ import annotations

import json
import os
import ssl
import sys
from contextlib import suppress
from pathlib import Path

import pytest

from raftudp.diagnosis.certificate_reports import CertificateReport, decode_reports
from raftudp.errors import ConfigurationError
from raftudp.limits import CERTIFICATE_REPORT_PREFIX, CERTIFICATE_REPORT_S
from raftudp.serving.certificate import Certificate, Expiry
from raftudp.serving.expiry_warnings import LOG_INTERVAL_S, ExpiryWarnings
from raftudp.serving.settings import ServerSettings
from tests.gateway.authority import Authority, write_bundle
from tests.gateway.world import Served, World

DAY_S = 86_400
VERSIONS = (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3)


class Server:
    """The files of a server that trusts the authority `old`."""

    def __init__(self, directory: Path) -> None:
        self.old, self.new = Authority(directory, "old"), Authority(directory, "new")
        self.pair, self.bundle = self.old.issue("server"), directory / "bundle"
        settings = ServerSettings(
            (),
            None,
            directory,
            tls_key_file=self.pair[1],
            tls_client_ca_file=self.bundle,
            has_http2=True,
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
        return self.certificate.accepts(connection, self.old.issued_s + days_later * DAY_S)


class Caller:
    """It names no host, and offers the session of its last connection."""

    def __init__(self, pair: tuple[Path, Path] | None, version: ssl.TLSVersion = VERSIONS[1]):
        self._context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self._context.check_hostname, self._context.verify_mode = False, ssl.CERT_NONE
        self._context.maximum_version = version
        self._context.set_alpn_protocols(["h2"])
        if pair is not None:
            self._context.load_cert_chain(*pair)
        self.end: ssl.SSLObject | None = None

    def connect(self, server: Server) -> ssl.SSLObject:
        """Returns the server's end. Raises SSLError."""
        up, down, session = ssl.MemoryBIO(), ssl.MemoryBIO(), self.end and self.end.session
        self.end = self._context.wrap_bio(down, up, session=session)
        theirs = server.certificate.context.wrap_bio(up, down, server_side=True)
        for end in (self.end, theirs) * 3:
            with suppress(ssl.SSLWantReadError):
                end.read()
        assert theirs.selected_alpn_protocol() == "h2"
        return theirs


@pytest.fixture
def server(tmp_path: Path) -> Server:
    return Server(tmp_path)


@pytest.mark.parametrize("version", VERSIONS)
def test_a_new_pair_is_used_when_it_is_complete(server: Server, version: ssl.TLSVersion) -> None:
    """Until then, the old one is served, and its expiry is shown."""
    caller, before = Caller(None, version), [file.read_text() for file in server.pair]
    server.old.issue("server", (-10, 80))
    after = [file.read_text() for file in server.pair]

    def served() -> str:
        caller.connect(server)
        assert caller.end is not None
        return ssl.DER_cert_to_PEM_cert(caller.end.getpeercert(binary_form=True) or b"")

    for texts in ((after[0], before[1]), (after[0][:200], after[1]), (after[0], ""), after):
        assert (served(), server.days_left("certificate")) == (before[0], (1, 1))
        for file, text in zip(server.pair, texts, strict=True):
            file.write_text(text)
        with suppress(ConfigurationError):
            server.certificate.load()
    assert (served(), server.days_left("certificate")) == (after[0], (71, 80))


@pytest.mark.parametrize("version", VERSIONS)
def test_an_authority_is_replaced(server: Server, version: ssl.TLSVersion) -> None:
    """No session and no connection of the old one outlasts its removal. All others do."""
    old, new = (Caller(each.issue("app"), version) for each in (server.old, server.new))
    connections = [old.connect(server), Caller(None, version).connect(server)]
    with pytest.raises(ssl.SSLCertVerificationError):
        Caller(server.new.issue("app"), version).connect(server)
    server.trust(server.old.file, server.new.file)
    connections += [new.connect(server), new.connect(server), old.connect(server)]
    assert all(map(server.certificate.still_trusts, connections))
    server.trust(server.new.file)
    for check in (server.certificate.still_trusts, server.accepts):
        assert [*map(check, connections)] == [False, True, True, True, False]
    with pytest.raises(ssl.SSLCertVerificationError):
        old.connect(server)
    assert server.accepts(new.connect(server))


def test_an_authority_is_known_by_its_key(server: Server, tmp_path: Path) -> None:
    """A renewed one is the same. One that only has the same name is not."""
    connection = Caller(server.old.issue("app")).connect(server)
    server.trust(server.old.issue("old", (-1, 9))[0])
    assert server.certificate.still_trusts(connection)
    server.trust(Authority(tmp_path, "old").file)
    assert not server.certificate.still_trusts(connection)


def test_an_intermediate_authority(server: Server, tmp_path: Path) -> None:
    """The file may have it, or its root."""
    middle = Authority(tmp_path, "middle", server.new)
    caller = Caller(middle.issue("app"))
    server.trust(server.old.file, server.new.file)
    connection = caller.connect(server)
    server.trust(server.new.file)
    assert server.certificate.still_trusts(connection) == (sys.version_info >= (3, 13))
    server.trust(middle.file)
    assert server.certificate.still_trusts(connection)
    assert caller.connect(server).getpeercert()
    with pytest.raises(ssl.SSLCertVerificationError):
        Caller(server.new.issue("app")).connect(server)


def test_an_expired_client_can_not_resume(server: Server) -> None:
    """Only TLS 1.2 has sessions without tickets."""
    old, new = (Caller(server.old.issue("app"), version) for version in VERSIONS)
    connections = [old.connect(server), old.connect(server), new.connect(server)]
    assert connections[1].session_reused
    assert not new.connect(server).session_reused
    assert server.accepts(connections[1])
    assert not server.accepts(connections[1], days_later=2)


def test_which_expiry_counts(server: Server, tmp_path: Path) -> None:
    """The first of a chain, and of the authorities that were not renewed."""
    middle = Authority(tmp_path, "middle", server.old)
    middle.issue("middle", (-50, 50))
    middle.issue("server", (-1, 60))
    outdated = tmp_path / "outdated"
    write_bundle(outdated, server.old.issue("old", (-9, -1))[0])
    server.old.issue("old", (-1, 3_000))
    server.trust(server.old.file, outdated, server.new.issue("new", (-1, 4_000))[0])
    assert server.days_left("certificate") == (40, 50)
    assert server.days_left("authority") == (2_970, 3_000)


def test_a_certificate_from_a_pipe(server: Server) -> None:
    """It can be read only once, so its expiry is not known."""
    read, write = os.pipe()
    with os.fdopen(read, "rb"), os.fdopen(write, "wb") as pipe:
        pipe.write(server.pair[0].read_bytes())
        pipe.close()
        settings = ServerSettings((), None, Path(), tls_key_file=server.pair[1])
        certificate = Certificate(Path(f"/dev/fd/{read}"), settings)
        certificate.load()
    assert certificate.expiries == {}


def test_warnings_before_and_after_the_expiry(world: World, http: Served) -> None:
    """The log repeats them each hour. The key for `why` exists only while there is a reason."""
    warnings = ExpiryWarnings("host:1", http.server.client, http.server.log)
    key = CERTIFICATE_REPORT_PREFIX + b"host:1/certificate"

    def after(*times_s: float, end_s: float = 2 * DAY_S) -> tuple[int, int, list[bool]]:
        expiry = Expiry(end_s, end_s - DAY_S, "CN=a", Path("/tls.crt"))
        for now_s in times_s:
            world.run(warnings.update({"certificate": expiry}, now_s))
        early, late = (len(world.lines(f"certificate_{one}")) for one in ("expiring", "expired"))
        reports = decode_reports(filter(None, [world.store.value(key)]))
        return early, late, [report.has_expired for report in reports]

    assert after(0, DAY_S - 1) == (0, 0, [])
    assert after(DAY_S, DAY_S + 1) == (1, 0, [False])
    assert world.store.ttl_s(key) == CERTIFICATE_REPORT_S
    world.run(http.server.client.delete(key))
    assert after(DAY_S + 2) == (1, 0, [])
    assert after(DAY_S + CERTIFICATE_REPORT_S / 2) == (1, 0, [False])
    assert after(DAY_S + LOG_INTERVAL_S) == (2, 0, [False])
    assert after(2 * DAY_S + 1, 2 * DAY_S + 2) == (2, 1, [True])
    assert after(2 * DAY_S + 3, end_s=9 * DAY_S) == (2, 1, [])


def test_reports_of_other_versions() -> None:
    """They may have more fields. `why` must not fail because of a value."""
    report = CertificateReport("2030-01-01T00:00:00Z", True, False, "CN=a", "/a", "host:1")
    later = json.dumps({**report._asdict(), "more": 1}).encode()
    assert decode_reports([b"\xff", b"[]", b'{"expires": 1}', later]) == [report]


def test_the_key_of_another_certificate_is_explained(server: Server) -> None:
    """A chain that begins with its authority is the same mistake."""
    write_bundle(server.pair[0], server.old.file, server.pair[0])
    with pytest.raises(ConfigurationError, match="the key does not belong to the first cert"):
        server.certificate.load()
