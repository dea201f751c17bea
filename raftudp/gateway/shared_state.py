"""What all requests of one gateway share."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Coroutine
from typing import Any, Final

from structlog.typing import FilteringBoundLogger

from raftudp.client.async_client import AsyncClient
from raftudp.client.slots import Slots
from raftudp.errors import ConfigurationError
from raftudp.gateway.authentication import Authenticator
from raftudp.gateway.certificate import Certificate
from raftudp.gateway.gateway_settings import GatewaySettings
from raftudp.gateway.idempotency import RequestRecords
from raftudp.gateway.quota import Quota
from raftudp.gateway.sign_in import SignIn
from raftudp.gateway.turns import Turns
from raftudp.gateway.versioned_keys import VersionedKeys
from raftudp.gateway.watches import SharedWatches
from raftudp.limits import (
    HTTP_BUFFER_BYTES_MAXIMUM,
    HTTP_LOCK_WAITS_MAXIMUM,
    HTTP_WATCHES_MAXIMUM,
    LONG_CALLS_AT_A_TIME,
)

MONITOR_INTERVAL_S: Final = 1.0
LISTS_MAXIMUM: Final = 32
"""So many pages of lists are read at a time. Each may have a MiB."""


class Gateway:
    """One running gateway. Routes reach the cluster through a `Caller`, not through this class."""

    def __init__(
        self, settings: GatewaySettings, client: AsyncClient, log: FilteringBoundLogger
    ) -> None:
        """Raises ConfigurationError."""
        self.settings = settings
        self.client = client
        self.log = log
        self.authenticator = Authenticator(client, settings.token_file, settings.timeout_s)
        self.certificate = None
        if settings.tls_certificate_file is not None:
            self.certificate = Certificate(settings.tls_certificate_file, settings)
        self.request_records = RequestRecords(client, settings.timeout_s, self.start_task)
        self.sign_in = SignIn(client, self.authenticator)
        self.keys = VersionedKeys(client)
        self.turns = Turns()
        """For new work."""
        self.urgent_turns = Turns()
        """For renewals of locks, probes, and what running requests depend on."""
        self.lease_turns = Turns()
        """For etcd's renewals. One connection may need more than an equal part of the others."""
        self.watches = SharedWatches(client, self.turns)
        self.list_slots = Slots(LISTS_MAXIMUM)
        self.long_lists = Slots(LONG_CALLS_AT_A_TIME)
        self.watch_quota = Quota(HTTP_WATCHES_MAXIMUM, "watches", settings.watches_per_token)
        self.lock_quota = Quota(
            HTTP_LOCK_WAITS_MAXIMUM,
            "requests that wait for a lock",
            settings.waiting_locks_per_token,
        )
        self.body_quota = Quota(HTTP_BUFFER_BYTES_MAXIMUM, "bytes of large bodies")
        self.written_bytes: Counter[str] = Counter()
        """By the name of the token, since the start. It shows who has filled the store."""
        self.stopping = asyncio.Event()
        self.is_ready = False
        """Whether any replica answers. Without a quorum, the gateway still says what is wrong."""
        self._token_file_error = ""
        self._tasks: set[asyncio.Task[None]] = set()
        self.start_task(self._monitor())

    def start_task(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Run this in the background, until the gateway ends at the latest."""
        task = asyncio.create_task(self._logging_failure(work))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def reload(self) -> None:
        """Read the token file and the certificate again. Open connections stay as they are."""
        self._check_token_file()
        try:
            if self.certificate is not None:
                self.certificate.reload()
        except ConfigurationError as error:
            message = "The new certificate is not valid. The last valid one stays in use."
            self.log.warning("certificate_invalid", message=message, error=str(error))
        else:
            self.log.info("reloaded", message="The gateway has read its files again.")

    async def _logging_failure(self, work: Coroutine[Any, Any, None]) -> None:
        try:
            await work
        except Exception:
            self.log.exception("http_failed", message="A background task failed because of a bug.")

    async def close(self) -> None:
        """End the background tasks."""
        await asyncio.sleep(0)  # a task that is cancelled before its start leaves a warning
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    async def _monitor(self) -> None:
        while True:
            await self._check_servers()
            self._check_token_file()
            await asyncio.sleep(MONITOR_INTERVAL_S)

    async def _check_servers(self) -> None:
        """A client stays with its first cluster. A gateway must follow when that is replaced."""
        answers = [report.answer for report in await self.client.status() if report.answer]
        self.is_ready = bool(answers)
        found = {answer.cluster.cluster_id for answer in answers if answer.cluster}
        if found and self.client.cluster_id not in {None, *found}:
            self.log.warning(
                "cluster_replaced",
                message="The servers belong to a new cluster. The gateway continues with it.",
            )
            self.client.begin_anew()

    def _check_token_file(self) -> None:
        try:
            self.authenticator.read_token_file()
        except ConfigurationError as error:
            if str(error) != self._token_file_error:
                message = "The token file is not valid. The last valid one stays in use."
                self.log.warning("token_file_invalid", message=message, error=str(error))
            self._token_file_error = str(error)
        else:
            self._token_file_error = ""
