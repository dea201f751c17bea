"""etcd's errors. Clients compare their codes and texts, so both are exactly etcd's."""

from enum import IntEnum
from typing import Final

from raftudp.client.keys.failures import LeaseForbidden, ReservedKey
from raftudp.errors import (
    ClientError,
    Compacted,
    FutureRevision,
    InvalidRequest,
    KeyNotFound,
    LeaseExists,
    LeaseNotFound,
    NoAnswer,
    NotDone,
    RaftudpError,
    RestoreInProgress,
    StoreFull,
)
from raftudp.gateways.shared.responses import HttpError, LogStalled


class Code(IntEnum):
    """The status codes of gRPC that are used here."""

    UNKNOWN = 2
    INVALID_ARGUMENT = 3
    DEADLINE_EXCEEDED = 4
    NOT_FOUND = 5
    PERMISSION_DENIED = 7
    RESOURCE_EXHAUSTED = 8
    FAILED_PRECONDITION = 9
    OUT_OF_RANGE = 11
    UNIMPLEMENTED = 12
    INTERNAL = 13
    UNAVAILABLE = 14
    UNAUTHENTICATED = 16


_IN_HTTP: Final = {
    Code.UNKNOWN: ("Unknown", 500),
    Code.INVALID_ARGUMENT: ("InvalidArgument", 400),
    Code.DEADLINE_EXCEEDED: ("DeadlineExceeded", 504),
    Code.NOT_FOUND: ("NotFound", 404),
    Code.PERMISSION_DENIED: ("PermissionDenied", 403),
    Code.RESOURCE_EXHAUSTED: ("ResourceExhausted", 429),
    Code.FAILED_PRECONDITION: ("FailedPrecondition", 400),
    Code.OUT_OF_RANGE: ("OutOfRange", 400),
    Code.UNIMPLEMENTED: ("Unimplemented", 501),
    Code.INTERNAL: ("Internal", 500),
    Code.UNAVAILABLE: ("Unavailable", 503),
    Code.UNAUTHENTICATED: ("Unauthenticated", 401),
}


class EtcdError(RaftudpError):
    """Ends a call with this code and text."""

    def __init__(self, code: Code, text: str) -> None:
        super().__init__(text)
        self.code = code

    @property
    def http_status(self) -> int:
        """The HTTP status with which the JSON API reports this error."""
        return _IN_HTTP[self.code][1]

    @property
    def counted_status(self) -> int:
        """The HTTP status under which this error appears in metrics and the log.

        The gRPC code `Unknown` counts as 409. etcd uses that code for ordinary outcomes, such as an
        election without a leader, which must not look like failures of the gateway.
        """
        return 409 if self.code is Code.UNKNOWN else self.http_status

    @property
    def is_worth_logging(self) -> bool:
        """Whether to log the error: True if it concerns credentials, rights, a limit or the
        cluster, and False if only the request itself is at fault.
        """
        is_about_token = (self.code, str(self)) in (NO_USER, WRONG_PASSWORD)
        status = self.counted_status
        return is_about_token or status in (401, 403, 429) or status >= 500

    @property
    def cancel_reason(self) -> str:
        """This error as the `cancel_reason` text of the response that refuses a watch."""
        return f"rpc error: code = {_IN_HTTP[self.code][0]} desc = {self}"


class AnswerTooLarge(NotDone):
    """An answer can never fit into the gateway's memory."""


EMPTY_KEY: Final = Code.INVALID_ARGUMENT, "etcdserver: key is not provided"
KEY_NOT_FOUND: Final = Code.INVALID_ARGUMENT, "etcdserver: key not found"
VALUE_PROVIDED: Final = Code.INVALID_ARGUMENT, "etcdserver: value is provided"
LEASE_PROVIDED: Final = Code.INVALID_ARGUMENT, "etcdserver: lease is provided"
TOO_MANY_OPERATIONS: Final = Code.INVALID_ARGUMENT, "etcdserver: too many operations in txn request"
DUPLICATE_KEY: Final = Code.INVALID_ARGUMENT, "etcdserver: duplicate key given in txn request"
INVALID_SORT: Final = Code.INVALID_ARGUMENT, "etcdserver: invalid sort option"
TOO_LARGE: Final = Code.INVALID_ARGUMENT, "etcdserver: request is too large"
COMPACTED: Final = Code.OUT_OF_RANGE, "etcdserver: mvcc: required revision has been compacted"
FUTURE: Final = Code.OUT_OF_RANGE, "etcdserver: mvcc: required revision is a future revision"
NO_SPACE: Final = Code.RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded"
TOO_MANY_REQUESTS: Final = Code.RESOURCE_EXHAUSTED, "etcdserver: too many requests"
LEASE_NOT_FOUND: Final = Code.NOT_FOUND, "etcdserver: requested lease not found"
LEASE_EXISTS: Final = Code.FAILED_PRECONDITION, "etcdserver: lease already exists"
LEASE_TOO_LONG: Final = Code.OUT_OF_RANGE, "etcdserver: too large lease TTL"
NO_USER: Final = Code.INVALID_ARGUMENT, "etcdserver: user name is empty"
WRONG_PASSWORD: Final = (
    Code.INVALID_ARGUMENT,
    "etcdserver: authentication failed, invalid user ID or password",
)
NOT_ENABLED: Final = Code.FAILED_PRECONDITION, "etcdserver: authentication is not enabled"
NO_CERTIFICATE: Final = (
    Code.UNAUTHENTICATED,
    (
        "raftudp: this gateway needs a client certificate (--client-cert-auth), and the caller has"
        " shown none. Give the client a certificate of the gateway's authority, and its key"
    ),
)
"""The error for a missing client certificate. etcd has no such error, because it fails the TLS
handshake instead.
"""
INVALID_TOKEN: Final = Code.UNAUTHENTICATED, "etcdserver: invalid auth token"
DENIED: Final = Code.PERMISSION_DENIED, "etcdserver: permission denied"
NO_LEADER: Final = Code.UNAVAILABLE, "etcdserver: no leader"
STOPPED: Final = Code.UNAVAILABLE, "etcdserver: server stopped"
SESSION_EXPIRED: Final = Code.UNKNOWN, "mutex: session is expired"
NOT_ELECTED: Final = Code.UNKNOWN, "election: not leader"
NOBODY_ELECTED: Final = Code.UNKNOWN, "election: no leader"
NO_LEADER_FIELD: Final = Code.UNKNOWN, '"leader" field must be provided'
TIMED_OUT: Final = Code.UNAVAILABLE, "etcdserver: request timed out"
"""The error for an unknown outcome. As in etcd, a write may have been executed."""
LOGIN_TIMED_OUT: Final = (
    Code.UNAVAILABLE,
    "etcdserver: request timed out: this gateway reaches no leader",
)
"""The error for a login at a gateway that is cut off. The text must not be one of etcd's: Go's
client logs in before it opens a stream of watches, and cancels them after an error that it knows.
"""

_REFUSALS: Final = (
    (Compacted, COMPACTED),
    (FutureRevision, FUTURE),
    (KeyNotFound, KEY_NOT_FOUND),
    (LeaseExists, LEASE_EXISTS),
    (LeaseForbidden, DENIED),
    (LeaseNotFound, LEASE_NOT_FOUND),
    (ReservedKey, DENIED),
    (StoreFull, NO_SPACE),
    (InvalidRequest, TOO_LARGE),
    (NotDone, NO_LEADER),
)


def etcd_error(error: ClientError | HttpError) -> EtcdError:
    """Translate an error to the one that etcd returns in the same situation. A ClientError that is
    not recognised becomes etcd's timeout, which means that the outcome is unknown.
    """
    for cause in (error, error.__cause__):  # the cause may have stopped a token check
        if isinstance(cause, RestoreInProgress | LogStalled):
            return EtcdError(Code.UNAVAILABLE, f"raftudp: {cause}")

    if isinstance(error, HttpError):
        by_status = {401: INVALID_TOKEN, 413: TOO_LARGE, 429: TOO_MANY_REQUESTS, 503: NO_LEADER}
        other = Code.PERMISSION_DENIED if error.status == 403 else Code.INVALID_ARGUMENT
        return EtcdError(*by_status.get(error.status, (other, f"raftudp: {error}")))

    if isinstance(error, AnswerTooLarge):
        return EtcdError(Code.RESOURCE_EXHAUSTED, f"raftudp: {error}")
    if isinstance(error, NoAnswer) and error.reason != "slow":
        return EtcdError(*NO_LEADER)
    if isinstance(error, NotDone) and error.is_overload:
        return EtcdError(*TOO_MANY_REQUESTS)

    for kind, failure in _REFUSALS:
        if isinstance(error, kind):
            return EtcdError(*failure)
    return EtcdError(*TIMED_OUT)
