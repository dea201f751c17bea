"""What a gateway does with new files for TLS, and before they expire. TLS runs in memory here."""

import asyncio
import json
import os
import ssl
from contextlib import suppress
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from raftudp.diagnosis.certificate_reports import CertificateReport, decode_reports
from raftudp.errors import ClientError, ConfigurationError
from raftudp.gateways.etcd.etcd_variables import dropped_restrictions
from raftudp.gateways.shared import tls_refusals
from raftudp.gateways.shared.certificate import Certificate, CertificateFile, Expiry
from raftudp.gateways.shared.client_rules import has_allowed_name
from raftudp.gateways.shared.problem_reports import LOG_INTERVAL_S, ProblemReports
from raftudp.gateways.shared.settings import GatewaySettings
from raftudp.limits import CERTIFICATE_REPORT_PREFIX, CERTIFICATE_REPORT_S
from tests.gateways.http.world import GatewayWorld, Served
from tests.gateways.shared.authority import Authority, write_bundle
from tests.gateways.shared.tls_peers import DAY_S, VERSIONS, Caller, Gateway


@pytest.fixture
def gateway(tmp_path: Path) -> Gateway:
    return Gateway(tmp_path)


@pytest.mark.parametrize("version", VERSIONS)
def test_a_new_pair_is_used_when_it_is_complete(gateway: Gateway, version: ssl.TLSVersion) -> None:
    """Until then, the old one is served, and its expiry is shown."""
    caller = Caller(None, version)
    before = [file.read_text() for file in gateway.pair]
    gateway.old.issue("server", (-10, 80))
    after = [file.read_text() for file in gateway.pair]

    def served() -> str:
        caller.connect(gateway)
        assert caller.end is not None
        return ssl.DER_cert_to_PEM_cert(caller.end.getpeercert(binary_form=True) or b"")

    for texts in ((after[0], before[1]), (after[0][:200], after[1]), (after[0], ""), after):
        assert (served(), gateway.days_left("certificate")) == (before[0], (1, 1))
        for file, text in zip(gateway.pair, texts, strict=True):
            file.write_text(text)
        with suppress(ConfigurationError):
            gateway.certificate.load()
    assert (served(), gateway.days_left("certificate")) == (after[0], (71, 80))


@pytest.mark.parametrize("version", VERSIONS)
def test_an_authority_is_replaced(gateway: Gateway, version: ssl.TLSVersion) -> None:
    """No session and no connection of the old one outlasts its removal. All others do."""
    old, new = (Caller(each.issue("app"), version) for each in (gateway.old, gateway.new))
    connections = [old.connect(gateway), Caller(None, version).connect(gateway)]
    with pytest.raises(ssl.SSLCertVerificationError):
        Caller(gateway.new.issue("app"), version).connect(gateway)
    gateway.trust(gateway.old.file, gateway.new.file)
    connections += [new.connect(gateway), new.connect(gateway), old.connect(gateway)]
    assert all(map(gateway.still_trusts, connections))
    gateway.trust(gateway.new.file)
    for check in (gateway.still_trusts, gateway.accepts):
        assert list(map(check, connections)) == [False, True, True, True, False]
    with pytest.raises(ssl.SSLCertVerificationError):
        old.connect(gateway)
    assert gateway.accepts(new.connect(gateway))


def test_an_authority_is_known_by_its_key(gateway: Gateway, tmp_path: Path) -> None:
    """A renewed one is the same. One that only has the same name is not."""
    connection = Caller(gateway.old.issue("app")).connect(gateway)
    gateway.trust(gateway.old.issue("old", (-1, 9))[0])
    assert gateway.still_trusts(connection)
    gateway.trust(Authority(tmp_path, "old").file)
    assert not gateway.still_trusts(connection)


def test_an_intermediate_authority(gateway: Gateway, tmp_path: Path) -> None:
    """The file may have it, or its root."""
    middle = Authority(tmp_path, "middle", gateway.new)
    caller = Caller(middle.issue("app"))
    gateway.trust(gateway.old.file, gateway.new.file)
    connection = caller.connect(gateway)
    gateway.trust(gateway.new.file)
    assert gateway.still_trusts(connection)
    gateway.trust(middle.file)
    assert gateway.still_trusts(connection)
    assert caller.connect(gateway).getpeercert()
    with pytest.raises(ssl.SSLCertVerificationError):
        Caller(gateway.new.issue("app")).connect(gateway)


def test_an_expired_client_can_not_resume(gateway: Gateway) -> None:
    """Only TLS 1.2 has sessions without tickets."""
    old, new = (Caller(gateway.old.issue("app"), version) for version in VERSIONS)
    connections = [old.connect(gateway), old.connect(gateway), new.connect(gateway)]
    assert connections[1].session_reused
    assert not new.connect(gateway).session_reused
    assert gateway.accepts(connections[1])
    assert not gateway.accepts(connections[1], days_later=2)


def test_which_expiry_counts(gateway: Gateway, tmp_path: Path) -> None:
    """The first of a chain, and of the authorities that were not renewed."""
    middle = Authority(tmp_path, "middle", gateway.old)
    middle.issue("middle", (-50, 50))
    middle.issue("server", (-1, 60))
    outdated = tmp_path / "outdated"
    write_bundle(outdated, gateway.old.issue("old", (-9, -1))[0])
    gateway.old.issue("old", (-1, 3_000))
    gateway.trust(gateway.old.file, outdated, gateway.new.issue("new", (-1, 4_000))[0])
    assert gateway.days_left("certificate") == (40, 50)
    assert gateway.days_left("authority") == (2_970, 3_000)


def test_a_certificate_from_a_pipe(gateway: Gateway) -> None:
    """It can be read only once, which is enough to know its expiry."""
    read, write = os.pipe()
    with os.fdopen(read, "rb"), os.fdopen(write, "wb") as pipe:
        pipe.write(gateway.pair[0].read_bytes())
        pipe.close()
        settings = GatewaySettings((), None, Path(), tls_key_file=gateway.pair[1])
        certificate = Certificate(Path(f"/dev/fd/{read}"), settings)
        certificate.load()
    assert certificate.expiries[CertificateFile.CERTIFICATE].subject == "CN=server"


def test_warnings_before_and_after_the_expiry(world: GatewayWorld, http: Served) -> None:
    """The log repeats them each hour. The key for `why` exists only while there is a reason."""
    warnings = ProblemReports("host:1", http.gateway)
    key = CERTIFICATE_REPORT_PREFIX + b"host:1/certificate"

    def after(*times_s: float, end_s: float = 2 * DAY_S) -> tuple[int, int, list[bool]]:
        expiry = Expiry(end_s, end_s - DAY_S, "CN=a", Path("/tls.crt"))
        for now_s in times_s:
            world.run(warnings.update({CertificateFile.CERTIFICATE: expiry}, now_s))
        early, late = (len(world.lines(f"certificate_{one}")) for one in ("expiring", "expired"))
        reports = decode_reports(filter(None, [world.store.value(key)]))
        return early, late, [report.has_expired for report in reports]

    assert after(0, DAY_S - 1) == (0, 0, [])
    assert after(DAY_S, DAY_S + 1) == (1, 0, [False])
    assert world.store.ttl_s(key) == CERTIFICATE_REPORT_S
    world.run(http.gateway.client.delete(key))
    assert after(DAY_S + 2) == (1, 0, [])
    assert after(DAY_S + CERTIFICATE_REPORT_S / 2) == (1, 0, [False])
    assert after(DAY_S + LOG_INTERVAL_S) == (2, 0, [False])
    assert after(2 * DAY_S + 1, 2 * DAY_S + 2) == (2, 1, [True])
    assert after(2 * DAY_S + 3, end_s=9 * DAY_S) == (2, 1, [])
    # `expires` is a list in audit lines, and a field has one type.
    assert world.lines("certificate_expired")[0]["expires_at"] == "1970-01-03T00:00:00Z"


def test_reports_of_other_versions() -> None:
    """They may have more fields. `why` must not fail because of a value."""
    report = CertificateReport("2030-01-01T00:00:00Z", True, False, "CN=a", "/a", "host:1")
    later = json.dumps({**report._asdict(), "more": 1}).encode()
    assert decode_reports([b"\xff", b"[]", b'{"expires": 1}', later]) == [report]


def test_the_key_of_another_certificate_is_explained(gateway: Gateway) -> None:
    """A chain that begins with its authority is the same mistake."""
    write_bundle(gateway.pair[0], gateway.old.file, gateway.pair[0])
    with pytest.raises(ConfigurationError, match="the key does not belong to the first cert"):
        gateway.certificate.load()


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("is_der", [False, True])
def test_a_revoked_certificate(gateway: Gateway, version: ssl.TLSVersion, is_der: bool) -> None:
    """Its connections and sessions end. Others go on, also if their authority has no list."""
    gateway.trust(gateway.old.file, gateway.new.file)
    pair = gateway.old.issue("a")
    pairs = pair, gateway.old.issue("b"), gateway.new.issue("c"), None
    callers = [Caller(each, version) for each in pairs]
    connections = [caller.connect(gateway) for caller in callers * 2]
    gateway.revoke(gateway.old.revoke(pair[0], is_der=is_der))
    connections += [caller.connect(gateway) for caller in callers]
    for check in (gateway.still_trusts, gateway.accepts):
        assert list(map(check, connections)) == [False, True, True, True] * 3


@pytest.mark.parametrize("is_sent", [True, False])
def test_a_revoked_intermediate_authority(gateway: Gateway, tmp_path: Path, is_sent: bool) -> None:
    """Its clients don't get in by resuming a session, or by leaving it out."""
    middle = Authority(tmp_path, "middle", gateway.old)
    pair = middle.issue("app")
    if not is_sent:
        pair[0].write_text(pair[0].read_text().removesuffix(middle.file.read_text()))
        gateway.trust(gateway.old.file, middle.file)
    caller = Caller(pair, VERSIONS[0])
    connections = [caller.connect(gateway), caller.connect(gateway)]
    assert connections[1].session_reused and all(map(gateway.accepts, connections))
    gateway.revoke(gateway.old.revoke(middle.file))
    assert not any(map(gateway.accepts, connections))


def test_each_list_of_a_file_counts(gateway: Gateway) -> None:
    """Also with a byte-order mark and CRLF. After a damaged file, the last lists stay."""
    pair = gateway.old.issue("app")
    lists = gateway.new.revoke() + gateway.old.revoke(pair[0])
    gateway.revoke(b"\xef\xbb\xbf" + lists.replace(b"\n", b"\r\n"))
    for damaged in (b"", lists[:-40], gateway.old.file.read_bytes()):
        with pytest.raises(ConfigurationError, match="can't be used as a revocation list"):
            gateway.revoke(damaged)
    assert not gateway.accepts(Caller(pair).connect(gateway))


def test_allowed_names(tmp_path: Path) -> None:
    """The common name does not count, and a wildcard stands for one label."""
    for hosts, is_allowed in ((("a", "127.0.0.1"), True), (("app", "127.0.0.2"), False)):
        gateway = Gateway(tmp_path, client_hostnames=hosts)
        assert gateway.accepts(Caller(gateway.old.issue("app")).connect(gateway)) == is_allowed
    names = [("DNS", "*.A.b"), ("DNS", "*"), ("DNS", "10.0.0.1"), ("email", "c")]
    tried = "X.a.b.", "a.b", "x.y.a.b", "c", "10.0.0.1"
    assert [host for host in tried if has_allowed_name(names, [host])] == ["X.a.b."]


def test_the_oldest_version(tmp_path: Path) -> None:
    """`--tls-min-version TLS1.3`."""
    gateway = Gateway(tmp_path, needs_tls_1_3=True)
    assert gateway.accepts(Caller(None).connect(gateway))
    with pytest.raises(ssl.SSLError, match="UNSUPPORTED_PROTOCOL"):
        Caller(None, VERSIONS[0]).connect(gateway)


def test_restrictions_in_the_variables_of_etcd() -> None:
    """Only those that would be lost get a warning."""
    theirs = {"ETCD_CLIENT_CRL_FILE": "/a", "ETCD_CLIENT_CERT_AUTH": "false", "ETCD_NAME": "a"}
    (warning,) = dropped_restrictions(theirs, {"RAFTUDP_CLIENT_CRL_FILE": None})
    assert warning.endswith("Set RAFTUDP_CLIENT_CRL_FILE")
    assert not dropped_restrictions(theirs, {"RAFTUDP_CLIENT_CRL_FILE": Path("/b")})


def test_refusals_do_not_flood_the_log() -> None:
    """And a flood for one reason does not hide another reason."""
    log = Mock()
    refusals = tls_refusals.TlsRefusals(log)
    for number in range(100):
        refusals.note(tls_refusals.WITHOUT_TLS, str(number), 0)
    refusals.note(tls_refusals.WITHOUT_CERTIFICATE, "0", 1)
    refusals.note(tls_refusals.WITHOUT_TLS, "0", tls_refusals.LOG_INTERVAL_S)
    assert log.warning.call_count == tls_refusals.LOGGED_ADDRESSES_MAXIMUM + 2
    assert log.warning.call_args.kwargs["total"] == 101


def test_no_report_outlasts_its_reason(
    world: GatewayWorld, http: Served, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Not that of an earlier process either, even if the first attempt to delete it fails."""
    key = CERTIFICATE_REPORT_PREFIX + b"host:1/refused/users_file"
    client = http.gateway.client
    world.run(client.put(key, b"{}"))
    reports = ProblemReports("host:1", http.gateway)
    with monkeypatch.context() as patch:
        patch.setattr(client, "delete", AsyncMock(side_effect=ClientError("no leader")))
        world.run(reports.update({}, 0))
    assert world.store.value(key)
    world.run(reports.update({}, 1))
    assert not world.store.value(key)


def test_background_work_starts_again(
    world: GatewayWorld, http: Served, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise a gateway would look healthy, and never read a file again."""
    monkeypatch.setattr("raftudp.gateways.shared.gateway.RESTART_PAUSE_S", 0)
    logged = Mock()
    monkeypatch.setattr(http.gateway.log, "exception", logged)
    restarted = asyncio.Event()

    async def work() -> None:
        assert logged.called
        restarted.set()

    async def start() -> None:
        http.gateway.keep_running(work)
        await restarted.wait()

    world.run(start())
    assert logged.call_count == 1
