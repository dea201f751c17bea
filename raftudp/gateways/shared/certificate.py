"""The files for TLS, which can be replaced while the gateway runs."""

import ssl
import warnings
from collections.abc import Iterable
from contextlib import suppress
from datetime import timedelta
from enum import StrEnum, auto
from functools import lru_cache
from pathlib import Path
from typing import Any, Final, NamedTuple

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import load_der_private_key

from raftudp.common import pem
from raftudp.gateways.shared.client_rules import (
    Revoked,
    first_revoked,
    has_allowed_name,
    read_revoked,
)
from raftudp.gateways.shared.settings import GatewaySettings
from raftudp.gateways.shared.tls_files import as_path, is_same_file, read_blocks, refusal
from raftudp.gateways.shared.tls_refusals import TlsReason, TlsRefusal

WARNING_TIME_MAXIMUM: Final = timedelta(days=30)
_PAIR_ADVICE: Final = "give a certificate and its key in PEM format, without a password"
_AUTHORITIES_ADVICE: Final = "give the certificates of authorities in PEM format"


class CertificateFile(StrEnum):
    """The files whose certificates can expire. The value is a field of the log, and a label."""

    CERTIFICATE = auto()
    AUTHORITY = auto()


class Expiry(NamedTuple):
    """The expiry time of a certificate, and when to warn of it. Times are in seconds since 1970."""

    expires_s: float
    warning_s: float
    """When warnings begin: in the last tenth of the certificate's life, but at most
    `WARNING_TIME_MAXIMUM` before its end. Programs that renew certificates act earlier.
    """
    subject: str
    path: Path


class _Context(ssl.SSLContext):
    """A TLS context that holds one loaded version of the certificate, key and authority files."""

    authorities: frozenset[bytes] = frozenset()
    """The certificates of the trusted authorities, in DER."""


class Certificate:
    """A certificate, its key, and the authorities for clients, from files in PEM format."""

    def __init__(self, certificate_file: Path, settings: GatewaySettings) -> None:
        """Note the paths of the files. Call `load` before the first use."""
        self._certificate_file = certificate_file
        self._settings = settings
        paths = certificate_file, settings.tls_key_file, settings.tls_client_ca_file
        self.paths = list(filter(None, paths))

        self.context = _Context(ssl.PROTOCOL_TLS_SERVER)
        """The TLS context for new connections. Each reload creates a new context, so a client can't
        resume its TLS session after its certificate authority was removed.
        """
        self.loads = 0
        """Number of times that the certificates or the revocation lists were loaded successfully.
        When it rises, open connections must be checked again.
        """

        self._revoked: Revoked = {}
        self._parsed_authorities: list[x509.Certificate] = []
        self.expiries: dict[CertificateFile, Expiry] = {}
        """The earliest expiry in the gateway's certificate chain (key `certificate`), and among the
        authorities for client certificates (key `authority`).
        """

    def load(self) -> None:
        """Load the certificate, its key and the client authorities into a new TLS context. If this
        raises ConfigurationError, the previous context stays in use.
        """
        context = self._new_context()
        own = _expiries(self._load_pair(context), self._certificate_file)
        found = {CertificateFile.CERTIFICATE: own}

        if (path := self._settings.tls_client_ca_file) is not None:
            try:
                _ask_for_certificates(context, self._read(path, pem.CERTIFICATES))
            except (OSError, pem.PemError) as error:
                what = f"{path} can't be used to check clients"
                raise refusal(what, error, _AUTHORITIES_ADVICE) from None
            # A renewed authority replaces the one with the same name.
            expiries = _expiries(context.authorities, path)
            by_subject = {each.subject: each for each in expiries}
            found[CertificateFile.AUTHORITY] = list(by_subject.values())

        self._parsed_authorities = _parsed(context.authorities)
        self.context = context
        self.loads += 1
        self.expiries = {file: min(each) for file, each in found.items() if each}

    def load_revoked(self, path: Path) -> None:
        """Read the revocation lists."""
        # This is separate from `load`, so that a faulty certificate can't hold back a revocation.
        is_shared = any(is_same_file(path, other) for other in self.paths)
        self._revoked = read_revoked(path, is_shared=is_shared)
        self.loads += 1

    def check_new(self, connection: ssl.SSLObject, now_s: float) -> TlsRefusal | None:
        """Check the client's certificate after a handshake. Returns the reason to refuse it, or
        None.

        The handshake's own check is not enough: it may have used TLS files that have since changed,
        and it is skipped when a TLS session is resumed.
        """
        peer: dict[str, Any] | None = connection.getpeercert()
        if not peer:
            return None
        if connection.session_reused and ssl.cert_time_to_seconds(peer["notAfter"]) < now_s:
            return TlsRefusal(TlsReason.EXPIRED, "the certificate of its session has expired")

        names = peer.get("subjectAltName", ())
        allowed = self._settings.client_hostnames
        if allowed and not has_allowed_name(names, allowed):
            text = "its certificate has no name of --client-cert-allowed-hostname"
            return TlsRefusal(TlsReason.NAME_NOT_ALLOWED, text)
        return self.check_open(connection)

    def check_open(self, connection: ssl.SSLObject) -> TlsRefusal | None:
        """Recheck the client certificate of an open connection. Returns the reason to refuse it if
        it may be revoked or its authority may have been removed, otherwise None.
        """
        context = connection.context
        authorities = self.context.authorities
        assert isinstance(context, _Context), "only those are used"
        if (certificate := connection.getpeercert(binary_form=True)) is None:
            return None

        if not context.authorities <= authorities:
            chain = connection.get_verified_chain() or [certificate]
            if not any(_is_signed_by(each, authorities) for each in chain):
                return TlsRefusal(TlsReason.UNKNOWN_AUTHORITY, "its authority was removed")

        if any(self._revoked.values()):
            chain = connection.get_unverified_chain() or [certificate]
            sent = _parsed(chain)
            if len(sent) < len(chain):
                text = "its certificate is malformed, so the revocation list can't be checked"
                return TlsRefusal(TlsReason.INVALID_CERTIFICATE, text)
            if revoked := first_revoked(self._revoked, sent, self._parsed_authorities):
                return TlsRefusal(TlsReason.REVOKED, f"the certificate {revoked} is revoked")
        return None

    def _new_context(self) -> _Context:
        """Create a context for TLS."""
        # A new context each time: one that failed to load a key can't be used any more.
        context = _Context(ssl.PROTOCOL_TLS_SERVER)
        context.set_ciphers("ECDHE+AESGCM:ECDHE+CHACHA20")
        if self._settings.needs_tls_1_3:
            context.minimum_version = ssl.TLSVersion.TLSv1_3
        if self._settings.has_http2:
            # The first that the caller offers is used. A proxy offers both, and needs h2 for gRPC.
            context.set_alpn_protocols(["h2", "http/1.1"])
        return context

    def _load_pair(self, context: _Context) -> list[bytes]:
        """Load the certificate and its key. Returns the chain, in DER."""
        path = self._certificate_file
        try:
            chain = self._read(path, pem.CERTIFICATES)
            path = self._settings.tls_key_file or path
            keys = self._read(path, pem.KEYS)
        except (OSError, pem.PemError) as error:
            raise refusal(f"{path} can't be used for HTTPS", error, _PAIR_ADVICE) from None

        what = f"{self._certificate_file} and {path} can't be used for HTTPS"
        if (count := len(set(keys))) > 1:
            raise refusal(what, ValueError(f"there are {count} keys"), "give only one")

        try:
            with as_path(chain) as chain_path, as_path(keys) as key_path:
                # Without a password, OpenSSL could ask for one at the terminal.
                context.load_cert_chain(chain_path, key_path, password="")
        except OSError as error:
            if why := _fault_of_key(keys[0].der, chain[0].der):
                advice = "give the certificate, followed by its intermediate ones, and its own key"
                raise refusal(what, ValueError(why), advice) from None
            raise refusal(what, error, _PAIR_ADVICE) from None
        return [block.der for block in chain]

    def _read(self, path: Path, labels: tuple[str, ...]) -> list[pem.PemBlock]:
        """The PEM blocks of a file that have one of `labels`. Raises OSError or PemError."""
        blocks = read_blocks(path)
        has_list = any(block.label == pem.REVOCATION_LIST for block in blocks)
        if has_list and not is_same_file(path, self._settings.client_crl_file):
            raise pem.PemError("it has a revocation list, which applies only in --client-crl-file")
        if not (found := [block for block in blocks if block.label in labels]):
            raise pem.PemError(f"it has no {labels[0].lower()}")
        return found


def _fault_of_key(key: bytes, certificate: bytes) -> str | None:
    """Explain why OpenSSL has refused a private key, or return None if no fault is found. Python's
    `ssl` module does not report OpenSSL's reason when it reads the key from a pipe.
    """
    try:
        public_key = load_der_private_key(key, None).public_key()
        if any(each.public_key() != public_key for each in _parsed([certificate])):
            return "the key does not belong to the first certificate in the file"
    except ValueError, TypeError, UnsupportedAlgorithm:
        return "the key is damaged, or of an unknown type"
    return None


def _ask_for_certificates(context: _Context, authorities: list[pem.PemBlock]) -> None:
    """Make `context` ask for an optional client certificate, and verify it against `authorities`.
    Raises OSError.
    """
    context.verify_mode = ssl.CERT_OPTIONAL
    # As in etcd, an intermediate authority in the file does not need its root.
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    # With tickets, a caller would go on resuming the session of a certificate that it has renewed.
    context.options |= ssl.OP_NO_TICKET
    context.num_tickets = 0
    with as_path(authorities) as path:
        context.load_verify_locations(path)
    # OpenSSL lists only those that are marked as authorities.
    listed = context.get_ca_certs(binary_form=True)
    context.authorities = frozenset((*listed, *(block.der for block in authorities)))


def _parsed(certificates: Iterable[bytes]) -> list[x509.Certificate]:
    """Parse certificates, and leave out those that only OpenSSL accepts."""
    found = []
    with warnings.catch_warnings(action="ignore"):  # warnings would break the log's format
        for certificate in certificates:
            with suppress(ValueError, x509.InvalidVersion):
                parsed = x509.load_der_x509_certificate(certificate)
                parsed.subject.rfc4514_string()  # names are parsed only now
                parsed.issuer.rfc4514_string()
                found.append(parsed)
    return found


def _expiries(certificates: Iterable[bytes], path: Path) -> list[Expiry]:
    """The expiries of the DER `certificates` that were read from `path`, the earliest first.
    Certificates that can't be parsed are left out.
    """
    found = []
    for each in _parsed(certificates):
        end = each.not_valid_after_utc
        warning = end - min((end - each.not_valid_before_utc) / 10, WARNING_TIME_MAXIMUM)
        subject = each.subject.rfc4514_string()
        found.append(Expiry(end.timestamp(), warning.timestamp(), subject, path))
    return sorted(found)


@lru_cache(maxsize=256)
def _is_signed_by(certificate: bytes, authorities: frozenset[bytes]) -> bool:
    """Whether `certificate` was signed by one of `authorities`, or is itself one of them. An
    authority that was renewed with the same name and key still counts as the signer.
    """
    for signed in _parsed([certificate]):
        for authority in _parsed(authorities):
            with suppress(ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm):
                signed.verify_directly_issued_by(authority)
                return True
    return certificate in authorities
