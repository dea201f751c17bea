"""What a gateway reports about expiring certificates, and about files that it can't use.

The replicas don't know which gateways exist. So each gateway writes its report into a key with a
time to live.
"""

import json
from collections.abc import Iterable
from contextlib import suppress
from typing import NamedTuple


class CertificateReport(NamedTuple):
    """A certificate that has expired, or soon will."""

    expires: str
    """The expiry time in ISO 8601 and UTC, so that reports sort by it."""
    has_expired: bool
    """Whether the certificate has expired, according to the gateway's clock."""
    is_authority: bool
    subject: str
    path: str
    server: str
    """The host name and port of the gateway."""

    def encode(self) -> bytes:
        """Encode the report as the JSON value of its key."""
        return json.dumps(self._asdict()).encode()


class RefusedFile(NamedTuple):
    """A file that a running gateway can't use."""

    file: str
    """The kind of file, such as `users_file`, spelled as in the gateway's metric labels."""
    error: str
    server: str

    def encode(self) -> bytes:
        """Encode the report as the JSON value of its key."""
        return json.dumps(self._asdict()).encode()


def decode_refused(values: Iterable[bytes]) -> list[RefusedFile]:
    """Decode the reports on refused files. Other reports, unknown fields and damaged values are
    left out.
    """
    reports = []
    for value in values:
        with suppress(ValueError, RecursionError):
            match json.loads(value):
                case {"file": str(file), "error": str(error), "server": str(server)}:
                    reports.append(RefusedFile(file, error, server))
                case _:
                    pass
    return sorted(reports)


def decode_reports(values: Iterable[bytes]) -> list[CertificateReport]:
    """Decode the reports on certificates. The first to expire comes first. Unknown fields and
    damaged values are left out.
    """
    reports = []
    for value in values:
        with suppress(ValueError, RecursionError):
            match json.loads(value):
                case {
                    "expires": str(expires),
                    "has_expired": bool(has_expired),
                    "is_authority": bool(is_authority),
                    "subject": str(subject),
                    "path": str(path),
                    "server": str(server),
                }:
                    report = CertificateReport(
                        expires=expires,
                        has_expired=has_expired,
                        is_authority=is_authority,
                        subject=subject,
                        path=path,
                        server=server,
                    )
                    reports.append(report)
                case _:
                    pass
    return sorted(reports)
