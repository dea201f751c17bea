"""Checks client certificates against revocation lists and allowed host names.

OpenSSL's own revocation check is not used. Unlike etcd, OpenSSL refuses all clients of an authority
whose revocation list is missing or overdue for an update.
"""

import warnings
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path

from cryptography import x509

from raftudp.common import pem
from raftudp.gateways.shared.tls_files import ALL_LABELS, read_file, refusal

type Revoked = dict[x509.Name, set[int]]
"""The serial numbers of revoked certificates, by the issuer of the revocation list."""


def read_revoked(path: Path, *, is_shared: bool = False) -> Revoked:
    """Read one revocation list in DER format, or several in PEM format. Raises ConfigurationError.

    As in etcd, signatures and dates are not checked: a list can only take rights away. If
    `is_shared`, another option uses the same file, so it may contain other kinds of PEM blocks.
    """
    labels = ALL_LABELS if is_shared else [pem.REVOCATION_LIST]
    revoked: Revoked = {}
    try:
        with warnings.catch_warnings(action="ignore"):  # warnings would break the log's format
            for each in _lists(read_file(path), labels):
                serial_numbers = revoked.setdefault(each.issuer, set())
                serial_numbers.update(one.serial_number for one in each)
    except (OSError, ValueError, x509.InvalidVersion) as error:
        if isinstance(error, OSError | pem.PemError):
            fault: OSError | ValueError = error
        else:
            fault = ValueError("a list is damaged")
        raise refusal(
            f"{path} can't be used as a revocation list",
            fault,
            "give one list in DER format, or only lists in PEM format. To convert a list:\n"
            "openssl crl -inform DER -in FILE",
        ) from None
    return revoked


def _lists(data: bytes, labels: Collection[str]) -> list[x509.CertificateRevocationList]:
    with suppress(ValueError):  # the DER parser also fails if anything follows the list
        return [x509.load_der_x509_crl(data)]
    lists = [der for label, der in pem.parse(data, labels) if label == pem.REVOCATION_LIST]
    if not lists:
        raise pem.PemError("it has no list")
    return list(map(x509.load_der_x509_crl, lists))


def first_revoked(
    revoked: Revoked, sent: Sequence[x509.Certificate], authorities: Sequence[x509.Certificate]
) -> str | None:
    """Describe the first revoked certificate in a client's chain, or return None if there is none.

    As in etcd, the certificates that the client has `sent` are matched by serial number alone.
    Their issuers in `authorities` are checked too, because a client can omit an intermediate
    certificate that the gateway already has.
    """

    def is_listed(certificate: x509.Certificate) -> bool:
        return any(certificate.serial_number in numbers for numbers in revoked.values())

    with warnings.catch_warnings(action="ignore"):  # ignore warnings about serial numbers below 1
        found = list(filter(is_listed, sent))

        issuers = [each.issuer for each in sent]
        seen = set()
        while issuers and not found:
            name = issuers.pop()
            seen.add(name)
            named = [each for each in authorities if each.subject == name]
            if all(each.serial_number in revoked.get(each.issuer, ()) for each in named):
                found = named
            issuers += [each.issuer for each in named if each.issuer not in seen]

        if not found:
            return None
        return f"'{found[0].subject.rfc4514_string()}' (serial number {found[0].serial_number:X})"


def has_allowed_name(names: Collection[tuple[str, str]], allowed: Iterable[str]) -> bool:
    """Whether a certificate with these `subjectAltName`s is valid for one of the allowed hosts."""
    return any(_matches(kind, name, host) for kind, name in names for host in allowed)


def _matches(kind: str, name: str, host: str) -> bool:
    with suppress(ValueError):
        address = ip_address(host.strip("[]"))
        return kind == "IP Address" and ip_address(name.strip()) == address

    host = host.lower().removesuffix(".")
    valid_names = [host]
    _, dot, domain = host.partition(".")
    if dot:
        valid_names.append(f"*.{domain}")
    return kind == "DNS" and name.lower() in valid_names
