"""Represents an authenticated caller: rechecks its token, and writes audit lines for its writes."""

import asyncio
from typing import Final, Never, Self

from starlette.requests import ClientDisconnect

from raftudp.common.clock import boot_us
from raftudp.errors import ClientError, OutcomeUnknown
from raftudp.gateways.shared.audit_words import Operation, Outcome
from raftudp.gateways.shared.authentication import (
    CHECK_AGE_US_MAXIMUM,
    CHECK_INTERVAL_S,
    ValidToken,
)
from raftudp.gateways.shared.connections import Connection
from raftudp.gateways.shared.gateway import Gateway
from raftudp.gateways.shared.gateway_log import STALLED, AuditedTtl
from raftudp.gateways.shared.responses import HttpError, LogStalled
from raftudp.gateways.shared.turns import MESSAGE_WORK

WRITERS_MAXIMUM: Final = 4_096
"""Maximum number of token or user names in `Gateway.written_bytes`. At the limit, the half that
wrote least is dropped.
"""


class KnownCaller:
    """The caller of one request. This class checks no rights. Methods raise HttpError."""

    def __init__(
        self,
        gateway: Gateway,
        identity: ValidToken,
        address: str,
        connection: Connection,
        *,
        finishes_changes: bool = False,
    ) -> None:
        """Create the caller for an `identity` that was checked just now. No write of this caller
        begins after `connection` has ended. A write that has begun by then is cancelled with its
        task, unless `finishes_changes` is set.
        """
        self._gateway = gateway
        self.identity = identity
        self.address = address
        self._connection = connection
        self._confirmed_us = boot_us()
        self._executed: tuple[tuple[bytes, ...], int, tuple[int, ...]] | None = None
        self._log_deadline_s: float | None = None
        self.may_have_changed = False
        """Whether a write of this request has succeeded, or has ended with an unknown outcome."""
        self._finishes_changes = finishes_changes
        gateway.access_log.note_use(identity, address)

    def finish_changes_after_disconnect(self) -> None:
        """Let each later write that has begun continue when the caller's connection closes."""
        self._finishes_changes = True

    async def renew_identity(self) -> None:
        """Check the caller's token now, and adopt any rights that it has gained."""
        self.identity = await self._gateway.authenticator.confirm(self.identity)
        self._gateway.access_log.note_use(self.identity, self.address)

    async def wait_for_end(self) -> Never:
        """Check periodically whether the request's token has become invalid or the gateway is
        stopping, and then raise HttpError. Never returns normally.
        """
        clock = asyncio.get_running_loop().time
        while not self._gateway.stopping.is_set():
            await self._connection.urgent_share.take(MESSAGE_WORK)
            await self.confirm()
            await asyncio.sleep(CHECK_INTERVAL_S - clock() % CHECK_INTERVAL_S)  # all wake together
        raise HttpError(503, "this gateway is stopping: send the request again")

    async def confirm(self) -> None:
        """Raise HttpError if the caller's token is no longer valid or has lost rights. The check is
        skipped if the last check is less than `CHECK_AGE_US_MAXIMUM` old.
        """
        if boot_us() - self._confirmed_us >= CHECK_AGE_US_MAXIMUM:
            present = await self._gateway.authenticator.confirm(self.identity)
            self._gateway.access_log.note_use(present, self.address)
            self._confirmed_us = boot_us()

    async def wait_for_log(self, *, is_urgent: bool = False, wait_s: float = 0.0) -> float:
        """If the log's output has fallen behind, wait until the queued lines are written. Returns
        the seconds waited.

        Raises LogStalled after the gateway's timeout, or after `wait_s` if that is longer. All
        waits of one request share the deadline of its first wait.
        """
        gateway = self._gateway
        if not gateway.log.is_behind(is_urgent=is_urgent):
            return 0.0

        clock = asyncio.get_running_loop().time
        began_s = clock()
        if self._log_deadline_s is None:
            self._log_deadline_s = began_s + max(gateway.settings.timeout_s, wait_s)

        try:
            await gateway.drain_log(self._log_deadline_s - began_s)
        except TimeoutError:
            raise LogStalled(503, STALLED) from None

        await self.confirm()  # the token may have ended meanwhile
        return clock() - began_s

    def audit(self, operation: str, outcome: Outcome = Outcome.DONE, **fields: object) -> None:
        """Write an audit line for an operation of this caller. `fields` must not contain values or
        secrets.
        """
        self._gateway.log.audit(self.identity.name, self.address, operation, outcome, **fields)

    def audited(
        self,
        operation: Operation,
        *keys: bytes,
        size_bytes: int = 0,
        leases: tuple[int, ...] = (),
        ttl_s: AuditedTtl = None,
        has_waited: bool = False,
    ) -> AuditedWrite:
        """A context manager around one write, which logs an audit line when it exits. `size_bytes`
        is the size of the keys and values to be written. `leases` and `ttl_s` are as for
        `GatewayLog.audit_change`.

        It first calls `wait_for_log`, unless `has_waited` says that this was just done.
        """
        return AuditedWrite(
            self,
            self._connection,
            operation,
            keys=keys,
            size_bytes=size_bytes,
            leases=leases,
            ttl_s=ttl_s,
            has_waited=has_waited,
            finishes=self._finishes_changes,
        )

    def note_executed(
        self, keys: tuple[bytes, ...], size_bytes: int, leases: tuple[int, ...]
    ) -> None:
        """Record the keys, bytes and leases that the executed branches of a transaction wrote, for
        its audit line. With no keys, the change is logged as not done.
        """
        self._executed = keys, size_bytes, leases

    def audit_change(
        self,
        operation: Operation,
        keys: tuple[bytes, ...],
        size_bytes: int,
        leases: tuple[int, ...],
        error: BaseException | None,
        *,
        ttl_s: AuditedTtl = None,
    ) -> None:
        """Write the audit line of a finished write, and count its bytes if it succeeded. `error` is
        the exception that ended the write, or None.
        """
        gateway = self._gateway
        name = self.identity.name
        executed = self._executed
        self._executed = None

        if executed is None:
            outcome = Outcome.DONE if error is None else _outcome_after(error)
        elif executed[0]:
            outcome = Outcome.DONE
            keys, size_bytes, leases = executed
        else:
            outcome = Outcome.NOT_DONE

        if outcome is not Outcome.NOT_DONE:
            self.may_have_changed = True
        if outcome is Outcome.DONE:
            written = gateway.written_bytes
            if name not in written and len(written) >= WRITERS_MAXIMUM:
                for dropped, _ in written.most_common()[WRITERS_MAXIMUM // 2 :]:
                    del written[dropped]
            written[name] += size_bytes

        change = (name, self.address, operation, outcome)
        gateway.log.audit_change(change, keys, size_bytes, leases, ttl_s)


class AuditedWrite:
    """The context manager of `KnownCaller.audited`. It writes an audit line when it exits."""

    __slots__ = (
        "_caller",
        "_connection",
        "_finishes",
        "_has_waited",
        "_keys",
        "_leases",
        "_operation",
        "_size_bytes",
        "_ttl_s",
    )

    def __init__(
        self,
        caller: KnownCaller,
        connection: Connection,
        operation: Operation,
        *,
        keys: tuple[bytes, ...],
        size_bytes: int,
        leases: tuple[int, ...],
        ttl_s: AuditedTtl,
        has_waited: bool,
        finishes: bool,
    ) -> None:
        """With `finishes`, a write that has begun continues when `connection` closes."""
        self._caller = caller
        self._connection = connection
        self._operation = operation
        self._keys = keys
        self._size_bytes = size_bytes
        self._leases = leases
        self._ttl_s = ttl_s
        self._has_waited = has_waited
        self._finishes = finishes

    def note_granted(self, lease: int) -> None:
        """Name the lease in the audit line of a grant, which learns the ID only from its result."""
        self._leases = (lease,)

    async def __aenter__(self) -> Self:
        """Wait for the audit log if necessary, before the write begins. Raises ClientDisconnect if
        the caller has gone.
        """
        if not self._has_waited:
            await self._caller.wait_for_log(is_urgent=self._operation is Operation.RENEW)

        # A caller that has gone may have repeated its request elsewhere, and made later changes. So
        # its change does not begin, and one that has begun is not sent to the cluster again.
        if not self._connection.is_connected():
            await self.__aexit__(None, ClientDisconnect(), None)
            raise ClientDisconnect
        if not self._finishes:
            self._connection.cancel_task_at_end()
        return self

    async def __aexit__(
        self, _kind: object, error: BaseException | None, _traceback: object
    ) -> None:
        self._connection.spare_task()
        self._caller.audit_change(
            self._operation, self._keys, self._size_bytes, self._leases, error, ttl_s=self._ttl_s
        )


def _outcome_after(error: BaseException) -> Outcome:
    if isinstance(error, HttpError):
        return Outcome.UNKNOWN if error.is_unknown else Outcome.NOT_DONE
    if isinstance(error, OutcomeUnknown):
        return Outcome.UNKNOWN

    is_refusal = isinstance(error, ClientError | ClientDisconnect)
    return Outcome.NOT_DONE if is_refusal else Outcome.UNKNOWN
