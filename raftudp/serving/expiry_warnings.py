"""Tells the log and `why` about certificates that have expired, or soon will."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from datetime import UTC, datetime
from typing import Final

from raftudp.client.async_client import AsyncClient
from raftudp.diagnosis.certificate_reports import CertificateReport
from raftudp.diagnosis.judgement import expiring_certificate
from raftudp.errors import ClientError
from raftudp.limits import CERTIFICATE_REPORT_PREFIX, CERTIFICATE_REPORT_S
from raftudp.serving.certificate import Expiry
from raftudp.serving.server_log import ServerLog

LOG_INTERVAL_S: Final = 3_600
WRITE_INTERVAL_S: Final = CERTIFICATE_REPORT_S / 3
WRITE_TIMEOUT_S: Final = 2.0


class ExpiryWarnings:
    """The warnings of one server. While all certificates have time left, it writes nothing."""

    def __init__(self, server: str, client: AsyncClient, log: ServerLog) -> None:
        """`server` names this one among all servers of the cluster."""
        self._server = server
        self._client = client
        self._log = log
        self._reports: dict[str, CertificateReport] = {}
        self._logged_s = self._written_s = 0.0

    async def update(self, expiries: Mapping[str, Expiry], now_s: float) -> None:
        """Tell what has changed, and repeat the rest from time to time."""
        before = self._reports
        self._reports = {
            file: self._report(file, expiry, now_s)
            for file, expiry in expiries.items()
            if now_s >= expiry.warning_s
        }
        has_changed = self._reports != before
        if has_changed or abs(now_s - self._logged_s) >= LOG_INTERVAL_S:
            self._logged_s = now_s
            self._write_log()
        if has_changed or abs(now_s - self._written_s) >= WRITE_INTERVAL_S:
            self._written_s = now_s
            with suppress(ClientError):  # then `why` has a worse problem to tell
                for file in {*before, *self._reports}:
                    await self._write_key(file)

    def _report(self, file: str, expiry: Expiry, now_s: float) -> CertificateReport:
        return CertificateReport(
            f"{datetime.fromtimestamp(expiry.expires_s, UTC):%Y-%m-%dT%H:%M:%SZ}",
            now_s > expiry.expires_s,
            file == "authority",
            expiry.subject,
            str(expiry.path),
            self._server,
        )

    def _write_log(self) -> None:
        for file, report in self._reports.items():
            message = expiring_certificate([report]).text
            fields = {"file": file, "path": report.path, "expires": report.expires}
            if report.has_expired:
                self._log.error("certificate_expired", message=message, **fields)
            else:
                self._log.warning("certificate_expiring", message=message, **fields)

    async def _write_key(self, file: str) -> None:
        key = CERTIFICATE_REPORT_PREFIX + f"{self._server}/{file}".encode()
        if (report := self._reports.get(file)) is None:
            await self._client.delete(key, timeout=WRITE_TIMEOUT_S)
        else:
            value = report.encode()
            await self._client.put(key, value, ttl=CERTIFICATE_REPORT_S, timeout=WRITE_TIMEOUT_S)
