"""A caller whose token was checked: how long it stays valid, and the audit log of its changes."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager

from starlette.requests import ClientDisconnect

from raftudp.client.inspection.json_fields import text_or_base64
from raftudp.common.clock import boot_us
from raftudp.errors import ClientError, OutcomeUnknown
from raftudp.serving.api_server import ApiServer
from raftudp.serving.authentication import CHECK_AGE_US_MAXIMUM, CHECK_INTERVAL_S, ValidToken
from raftudp.serving.connections import Connection
from raftudp.serving.responses import DONE, NOT_DONE, UNKNOWN, HttpError
from raftudp.serving.turns import MESSAGE_WORK


class KnownCaller:
    """The caller of one request. This class checks no rights. Methods raise HttpError."""

    def __init__(
        self, server: ApiServer, identity: ValidToken, address: str, connection: Connection
    ) -> None:
        """The token was checked just now. No change begins after `connection` has ended."""
        self._server = server
        self.identity = identity
        self.address = address
        self._connection = connection
        self._confirmed_us = boot_us()
        self.may_have_changed = False
        """Whether a change was made, or may still be made."""
        self.finishes_changes = False
        """Whether a change that has begun goes on after the connection has ended."""

    async def wait_for_end(self) -> None:
        """Raise HttpError when a waiting request must end: its token has, or the server stops."""
        clock = asyncio.get_running_loop().time
        while not self._server.stopping.is_set():
            await self._connection.urgent_share.take(MESSAGE_WORK)
            await self.confirm()
            await asyncio.sleep(CHECK_INTERVAL_S - clock() % CHECK_INTERVAL_S)  # all wake together
        raise HttpError(503, "this gateway is stopping: send the request again")

    async def confirm(self) -> None:
        """Refuse the request if its token has ended since it was checked."""
        if boot_us() - self._confirmed_us >= CHECK_AGE_US_MAXIMUM:
            await self._server.authenticator.confirm(self.identity)
            self._confirmed_us = boot_us()

    def audit(self, operation: str, outcome: str = DONE, **fields: object) -> None:
        """Log a change. `fields` must not contain values or secrets."""
        self._server.log.info(
            "audit",
            message=f"{operation} by {self.identity.name}: {outcome}.",
            token_name=self.identity.name,
            address=self.address,
            operation=operation,
            outcome=outcome,
            **fields,
        )

    @contextmanager
    def audited(self, operation: str, *keys: bytes, size_bytes: int = 0) -> Iterator[None]:
        """Make a change in this block. `size_bytes`: the keys and values that it writes."""
        outcome = UNKNOWN
        try:
            self._begin_change()
            yield
            outcome = DONE
            self._server.written_bytes[self.identity.name] += size_bytes
        except (ClientError, HttpError, ClientDisconnect) as error:
            is_unknown = isinstance(error, HttpError) and error.is_unknown
            outcome = UNKNOWN if is_unknown or isinstance(error, OutcomeUnknown) else NOT_DONE
            raise
        finally:
            self._connection.task_to_cancel = None
            self.may_have_changed |= outcome != NOT_DONE
            self.audit(operation, outcome, keys=[*map(text_or_base64, keys)], bytes=size_bytes)

    def _begin_change(self) -> None:
        """A caller that has gone may have repeated its request elsewhere, and made later changes.
        So its change does not begin, and one that has begun is not sent to the cluster again.
        """
        if not self._connection.is_connected():
            raise ClientDisconnect
        if not self.finishes_changes:
            self._connection.task_to_cancel = asyncio.current_task()
