"""Who makes a call, and what its token allows."""

import asyncio
import re
from contextlib import AbstractAsyncContextManager, nullcontext
from functools import lru_cache
from time import monotonic
from typing import Final, NamedTuple

from raftudp.client.async_client import cluster_and_term
from raftudp.client.slots import Slots
from raftudp.core.store.keys.commands import Prefixes
from raftudp.gateways.etcd.context.open_streams import is_unchecked
from raftudp.gateways.etcd.context.shared_state import SharedState
from raftudp.gateways.etcd.context.watch_sources import RETRY_S
from raftudp.gateways.etcd.protocol import failures
from raftudp.gateways.etcd.protocol.failures import Code, EtcdError
from raftudp.gateways.etcd.protocol.key_ranges import covers
from raftudp.gateways.etcd.protocol.messages import Proto, pb
from raftudp.gateways.shared.access.rights import KeyRight
from raftudp.gateways.shared.access_log import denial_fields
from raftudp.gateways.shared.authentication import CallerNames, ValidToken
from raftudp.gateways.shared.connections import Connection
from raftudp.gateways.shared.gateway import Gateway
from raftudp.gateways.shared.known_caller import KnownCaller
from raftudp.gateways.shared.quota import Memory, Reservation
from raftudp.gateways.shared.responses import HttpError
from raftudp.gateways.shared.tls_refusals import WITHOUT_CERTIFICATE
from raftudp.limits import ETCD_UNCOUNTED_BYTES, HTTP_SMALL_BYTES

MEMBER_ID: Final = 1
"""The ID of the only member. Callers see the cluster as one member, which is always the leader."""
_WATCH_ROUTE: Final = "/etcdserverpb.Watch/Watch"
_OWN_TOKEN: Final = re.compile(r"raftudp_|raftudp-login\.")
"""The pattern that recognises raftudp's access tokens and login tokens, even damaged ones.

If callers without rights of their own get default rights, the gateway ignores invalid credentials
that don't match the pattern, as etcd does. They may come from a proxy, or from before a migration
from etcd. Invalid credentials that match are refused, because otherwise a program whose token was
removed could gain rights by falling back to the default.
"""


class CallOrigin(NamedTuple):
    """The address, credentials and protocol of a call, taken from its connection and headers."""

    address: str
    url: str
    """The base URL under which the caller has reached this gateway."""
    token: str | None
    certificate_name: str | None
    """The common name in the caller's verified certificate. Empty if the certificate has no common
    name, and None if the caller has sent no certificate.
    """
    requires_leader: bool
    """Whether the caller has asked, with the metadata `hasleader`, that its stream end when the
    cluster has no leader.
    """
    connection: Connection
    is_grpc: bool
    large_calls: asyncio.Semaphore | None = None
    """The semaphore that limits how many calls of the connection read or write many keys at once.
    None for HTTP/1.1, which has only one call at a time.
    """
    is_http2: bool = True


class EtcdCaller:
    """The context of one call: the caller's identity and rights, its reserved memory, and access to
    the cluster. Methods raise EtcdError, HttpError or ClientError.
    """

    def __init__(self, gateway: Gateway, shared: SharedState, origin: CallOrigin) -> None:
        self.gateway = gateway
        self.space = gateway.keyspace
        self.shared = shared
        self.origin = origin
        self.share = origin.connection.share
        """The connection's share of the event loop."""
        self._slots: Slots | None = None
        """The gateway's limiter of running calls, kept so that this call can release its slot
        there. None while the call holds no slot.
        """
        self._known: KnownCaller | None = None
        self._reservation: Reservation | None = None

    @property
    def known(self) -> KnownCaller:
        """The authenticated caller, which writes audit lines and rechecks the token. It is
        available only after `accept`.
        """
        assert self._known is not None, "only calls that need a token ask for it"
        return self._known

    @property
    def token(self) -> ValidToken:
        """The caller's checked identity and rights. Available only after `accept`."""
        return self.known.identity

    @property
    def reservation(self) -> Reservation:
        """The call's reservation in the memory for large answers."""
        return self._reservation_in(self.shared.answer_memory)

    def _reservation_in(self, memory: Memory) -> Reservation:
        if self._reservation is None or self._reservation.whole is not memory:
            self.release_memory()
            self._reservation = Reservation(memory.part_of(self.share))
        return self._reservation

    def _reservation_for(self, size_bytes: int) -> Reservation:
        if size_bytes > HTTP_SMALL_BYTES:
            return self.reservation
        return self._reservation_in(self.shared.small_answer_memory)

    @property
    def reserved_bytes(self) -> int:
        """The memory that the call has reserved for its answer."""
        return 0 if self._reservation is None else self._reservation.size

    def reserve(self, size_bytes: int) -> bool:
        """Try to reserve `size_bytes` of memory for the answer, until the answer is sent. Returns
        False if the memory is not available now.
        """
        if self._reservation is not None and size_bytes <= self._reservation.size:
            return self._reservation.resize(size_bytes)
        if size_bytes <= ETCD_UNCOUNTED_BYTES:
            return True
        return self._reservation_for(size_bytes).resize(size_bytes)

    async def wait_for_memory(self, size_bytes: int) -> None:
        """Wait until `size_bytes` are reserved for the answer. The caller must discard an answer
        that it already holds, and read it again after the wait.
        """
        self.release_slot()
        await self._reservation_for(size_bytes).wait_for(size_bytes)
        await self.known.confirm()

    def release_memory(self) -> None:
        """Give back the memory of an answer that was sent or dropped."""
        if self._reservation is not None:
            self._reservation.release()

    def hold_slot(self, slots: Slots) -> None:
        """Take over a slot that was acquired from `slots` for this call, until `release_slot`."""
        self._slots = slots

    def release_slot(self) -> None:
        """Release the call's slot in the gateway's limit on running calls, if it holds a slot."""
        # A call that waits for its own connection must not keep out the calls of others.
        if self._slots is not None:
            self._slots.release()
            self._slots = None

    def large_call(self) -> AbstractAsyncContextManager[object]:
        """Return a context manager that limits how many calls of this connection read or write many
        keys at a time. If this call will have to wait, its slot for running calls is released.
        """
        large_calls = self.origin.large_calls
        if large_calls is not None and large_calls.locked():
            self.release_slot()
        return large_calls or nullcontext()

    def unless_cut_off(self, failure: tuple[Code, str]) -> AbstractAsyncContextManager[None]:
        """Return a context manager that refuses or ends its block with `failure` if the caller
        requires a leader, and the gateway reaches none.
        """
        if self.origin.requires_leader:
            return self.shared.streams.while_leader_is_reached(failure)
        return nullcontext()

    @property
    def has_reservation(self) -> bool:
        """Whether the call has asked for memory, which it must then release when it ends."""
        return self._reservation is not None

    @property
    def default_name(self) -> str | None:
        """The user or token whose rights a caller gets if it has none of its own. None if such
        callers are refused.
        """
        return self.shared.settings.anonymous_token

    def require_certificate(self) -> None:
        """Refuse the call if it lacks a required client certificate. The TLS handshake can't
        enforce this, because health probes connect without a certificate.
        """
        if self.origin.certificate_name is None and self.shared.settings.client_cert_auth:
            self.gateway.tls_refusals.note(WITHOUT_CERTIFICATE, self.origin.address, monotonic())
            raise EtcdError(*failures.NO_CERTIFICATE)

    async def identify(self) -> ValidToken:
        """Authenticate the caller by the token that it sent, or else by the name in its
        certificate, or else as the default user or token.
        """
        authenticator = self.gateway.authenticator
        token = self.origin.token
        common_name = self.origin.certificate_name or None
        default = self.default_name

        if token:
            try:
                return await authenticator.identify(token)
            except HttpError as error:
                if error.status != 401 or not default or _OWN_TOKEN.search(token):
                    raise

        if common_name or default:
            try:
                return await authenticator.identify_by_name(CallerNames(common_name, default))
            except HttpError as error:
                if error.status != 401 or not common_name:
                    raise
                # After `invalid auth token`, Go's client would repeat the call a hundred times.
                raise EtcdError(*failures.DENIED) from error
        else:
            raise EtcdError(*failures.NO_USER)

    def accept(self, token: ValidToken) -> None:
        """Set the caller's identity to `token`, which must have been checked just now."""
        origin = self.origin
        self._known = KnownCaller(
            self.gateway,
            token,
            origin.address,
            origin.connection,
            finishes_changes=origin.is_grpc,  # such a connection cancels its calls itself
        )

    def accept_like(self, other: EtcdCaller) -> None:
        """Reuse the authentication of `other`, a call of the same origin that was just accepted."""
        self._known = other._known

    async def confirm(self) -> None:
        """Check the caller's token again, and adopt any rights that it has gained. Raises HttpError
        if the token is no longer valid, has lost rights or can't be checked.
        """
        await self.known.renew_identity()

    async def take_new_rights(self) -> None:
        """If the caller is a user of the users file, update its rights with `confirm`."""
        # A user can get further rights while its stream is open. This needs no quorum.
        if self.token.name in self.gateway.authenticator.users.by_name:
            await self.confirm()

    async def confirm_with_patience(self) -> None:
        """Check the caller's token again, like `confirm`. If the cluster does not answer, as
        without a quorum, retry until it does.
        """
        while True:
            try:
                return await self.confirm()
            except HttpError as error:
                if not is_unchecked(error):
                    raise
            await asyncio.sleep(RETRY_S)

    def require_read_right(self, key: bytes, end: bytes) -> None:
        """Refuse the call unless the token may read the whole range."""
        if not covers(self.known.identity.rights.read, key, end):
            raise EtcdError(*failures.DENIED) from self._denial(KeyRight.READ, key, end)

    def require_write_right(self, key: bytes, end: bytes) -> None:
        """Refuse the call unless the token may write the whole range."""
        if not covers(self.known.identity.rights.write, key, end):
            raise EtcdError(*failures.DENIED) from self._denial(KeyRight.WRITE, key, end)

    def require_watch_right(self, key: bytes, end: bytes) -> None:
        """Like `require_read_right`, but also log the refusal, because it does not end the call."""
        if not covers(self.token.rights.read, key, end):
            denial = self._denial(KeyRight.READ, key, end)
            address = self.origin.address
            self.gateway.access_log.refusal(_WATCH_ROUTE, self.token.name, address, denial)
            raise EtcdError(*failures.DENIED)

    def _denial(self, right: KeyRight, key: bytes | None, end: bytes = b"") -> HttpError:
        """The cause of a `permission denied`, for the log. etcd's own error has no details."""
        text = f"{self.token.name!r} does not have the right '{right}'"
        return HttpError(403, text, log_fields=denial_fields(right, key, end))

    def lease_prefixes(self) -> Prefixes | None:
        """Return the key prefixes that the token may write, or None if it may write all keys.

        The token may use a lease only if each key of the lease has one of these prefixes. Raises
        EtcdError if the token may write no keys.
        """
        prefixes = self.token.rights.write.prefixes
        if not prefixes:
            raise EtcdError(*failures.DENIED) from self._denial(KeyRight.WRITE, None)
        return None if b"" in prefixes else prefixes

    def response(self, kind: Proto, revision: int) -> Proto:
        """Create a response of the protobuf class `kind` with `revision` in its header, and record
        that the gateway has seen this revision.
        """
        self.shared.streams.latest.saw(revision)

        cluster_id, term = cluster_and_term(self.gateway.client)
        # Without a revision no replica was asked, so the term may be old. Patroni would then leave
        # this gateway, but it ignores a term of 0.
        if not revision:
            term = 0

        response = kind.FromString(_with_header(cluster_id, term))
        response.header.revision = revision
        return response


@lru_cache(maxsize=4)
def _with_header(cluster_id: bytes, term: int) -> bytes:
    """Encode a response that contains only a header without a revision. The bytes are valid for any
    type of response.
    """
    response = pb.PutResponse()
    response.header.cluster_id = int.from_bytes(cluster_id[:8])
    response.header.member_id = MEMBER_ID
    response.header.raft_term = term
    encoded: bytes = response.SerializeToString()
    return encoded
