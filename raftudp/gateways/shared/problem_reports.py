"""Stores reports of refused files and expiring certificates in the cluster, for the command `why`.
Expiring certificates are also logged.
"""

import asyncio
import time
from collections.abc import Mapping
from contextlib import suppress
from datetime import UTC, datetime
from typing import Final

from raftudp.diagnosis.certificate_reports import CertificateReport, RefusedFile
from raftudp.diagnosis.cluster_rules.with_leader import expiring_certificate
from raftudp.errors import ClientError
from raftudp.gateways.shared.certificate import CertificateFile, Expiry
from raftudp.gateways.shared.gateway import MONITOR_INTERVAL_S, Gateway
from raftudp.limits import CERTIFICATE_REPORT_PREFIX, CERTIFICATE_REPORT_S

LOG_INTERVAL_S: Final = 3_600
WRITE_INTERVAL_S: Final = CERTIFICATE_REPORT_S / 3
WRITE_TIMEOUT_S: Final = 2.0
ERROR_LENGTH_MAXIMUM: Final = 500


class ProblemReports:
    """Reports one gateway's refused files and expiring certificates to the cluster. Without such a
    problem, no report is stored.
    """

    def __init__(self, name: str, gateway: Gateway) -> None:
        """`name` identifies this gateway among all gateways of the cluster."""
        self._name = name
        self._gateway = gateway
        self._prefix = CERTIFICATE_REPORT_PREFIX + f"{name}/".encode()
        self._expiring: dict[CertificateFile, CertificateReport] = {}
        self._written: dict[bytes, bytes | None] | None = None
        """The encoded reports that this gateway has in the store, by key, or None before they were
        listed. A value of None makes the next update rewrite or delete that key.
        """
        self._logged_s = self._renewed_s = 0.0

    async def follow(self) -> None:
        """Keep the reports in the store up to date until the task is cancelled. Then delete
        them.
        """
        certificate = self._gateway.certificate
        try:
            while True:
                expiries = certificate.expiries if certificate else {}
                await self.update(expiries, time.time())
                await asyncio.sleep(MONITOR_INTERVAL_S)
        finally:
            if self._written:
                with suppress(ClientError):
                    await self._write({})

    async def update(self, expiries: Mapping[CertificateFile, Expiry], now_s: float) -> None:
        """Log expiring certificates, and store reports of them and of refused files in the cluster.
        Unchanged warnings and reports are repeated only at intervals.
        """
        before = self._expiring
        self._expiring = {
            file: self._report(file, expiry, now_s)
            for file, expiry in expiries.items()
            if now_s >= expiry.warning_s
        }
        if self._expiring != before or abs(now_s - self._logged_s) >= LOG_INTERVAL_S:
            self._logged_s = now_s
            self._write_log()

        if not self._written:
            self._renewed_s = now_s
        elif abs(now_s - self._renewed_s) >= WRITE_INTERVAL_S:
            self._renewed_s = now_s
            self._written = dict.fromkeys(self._written)

        values = {file.value: report.encode() for file, report in self._expiring.items()}
        for files in self._gateway.watched:
            if files.error is not None:
                report = RefusedFile(files.name, files.error[:ERROR_LENGTH_MAXIMUM], self._name)
                values[f"refused/{files.name}"] = report.encode()
        with suppress(ClientError):  # the next update tries again
            await self._write({self._prefix + name.encode(): one for name, one in values.items()})

    def _report(self, file: CertificateFile, expiry: Expiry, now_s: float) -> CertificateReport:
        return CertificateReport(
            expires=f"{datetime.fromtimestamp(expiry.expires_s, UTC):%Y-%m-%dT%H:%M:%SZ}",
            has_expired=now_s > expiry.expires_s,
            is_authority=file is CertificateFile.AUTHORITY,
            subject=expiry.subject,
            path=str(expiry.path),
            server=self._name,
        )

    def _write_log(self) -> None:
        for file, report in self._expiring.items():
            message = expiring_certificate([report]).text
            fields = {"file": file.value, "path": report.path, "expires_at": report.expires}
            if report.has_expired:
                self._gateway.log.error("certificate_expired", message=message, **fields)
            else:
                self._gateway.log.warning("certificate_expiring", message=message, **fields)

    async def _write(self, wanted: Mapping[bytes, bytes]) -> None:
        client = self._gateway.client
        if self._written is None:  # a process that was killed may have left reports
            left = await client.list(self._prefix, stale=True, timeout=WRITE_TIMEOUT_S)
            self._written = dict.fromkeys(item.key for item in left)

        for key in self._written.keys() - wanted.keys():
            self._written[key] = None  # the outcome may stay unknown
            await client.delete(key, timeout=WRITE_TIMEOUT_S)
            del self._written[key]

        for key, value in wanted.items():
            if self._written.get(key) != value:
                self._written[key] = None
                await client.put(key, value, ttl=CERTIFICATE_REPORT_S, timeout=WRITE_TIMEOUT_S)
                self._written[key] = value
