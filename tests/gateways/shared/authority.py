"""An authority that issues certificates for tests."""

import ipaddress
from datetime import UTC, datetime, timedelta
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

Days = tuple[float, float]
"""The start and the end of a certificate, from now."""


class Authority:
    """Writes certificates into NAME.crt and their keys into NAME.key."""

    def __init__(self, directory: Path, name: str, parent: Authority | None = None) -> None:
        """With a `parent` it is an intermediate one, and its certificate follows each it issues."""
        self._directory = directory
        self._name = name
        self._parent = parent
        self._key = ec.generate_private_key(ec.SECP256R1())
        self.file, _ = self.issue(name)

    def issue(self, name: str, days: Days = (-1, 1), host: str = "127.0.0.1") -> tuple[Path, Path]:
        """With the authority's own name, this renews its certificate and keeps its key."""
        is_authority = name == self._name
        key = self._key if is_authority else ec.generate_private_key(ec.SECP256R1())
        signer = self._parent if is_authority and self._parent else self
        issuer, subject = (
            x509.Name.from_rfc4514_string(f"CN={one}" if one else "O=nameless")
            for one in (signer._name, name)
        )
        now = datetime.now(UTC)  # OpenSSL checks certificates by the real clock
        self.issued_s = now.timestamp()
        start, end = (now + timedelta(each) for each in days)
        address = x509.IPAddress(ipaddress.ip_address(host))
        certificate = (
            x509.CertificateBuilder(
                issuer, subject, key.public_key(), x509.random_serial_number(), start, end
            )
            .add_extension(x509.BasicConstraints(is_authority, None), critical=True)
            .add_extension(x509.SubjectAlternativeName([address]), critical=False)
            .sign(signer._key, hashes.SHA256())
        )
        pem = serialization.Encoding.PEM
        form = serialization.PrivateFormat.PKCS8
        files = self._directory / f"{name}.crt", self._directory / f"{name}.key"
        chain = self.file.read_bytes() if self._parent and not is_authority else b""
        files[0].write_bytes(certificate.public_bytes(pem) + chain)
        files[1].write_bytes(key.private_bytes(pem, form, serialization.NoEncryption()))
        return files

    def revoke(self, *files: Path, is_der: bool = False) -> bytes:
        """A list of these certificates. It is past its next update, which must not matter."""
        then = datetime(2020, 1, 1, tzinfo=UTC)
        name = f"CN={self._name}"
        serials = [x509.load_pem_x509_certificate(one.read_bytes()).serial_number for one in files]
        entries = [x509.RevokedCertificateBuilder(serial, then).build() for serial in serials]
        signed = x509.CertificateRevocationListBuilder(
            x509.Name.from_rfc4514_string(name), then, then + timedelta(1), [], entries
        ).sign(self._key, hashes.SHA256())
        encodings = serialization.Encoding
        return signed.public_bytes(encodings.DER if is_der else encodings.PEM)


def write_bundle(path: Path, *files: Path) -> None:
    """Give a file the contents of all these."""
    path.write_bytes(b"".join(file.read_bytes() for file in files))
