"""Converts the failure codes of key and lease commands to exceptions."""

from typing import Final

from raftudp.core.store.keys.commands import Failure
from raftudp.errors import (
    ClientError,
    Compacted,
    FutureRevision,
    InvalidRequest,
    KeyNotFound,
    LeaseExists,
    LeaseNotFound,
    NotDone,
    OutcomeUnknown,
)
from raftudp.limits import RESERVED_PREFIX


class LeaseForbidden(NotDone):
    """A lease has a key outside the prefixes that the caller may use."""


class ReservedKey(NotDone):
    """A write names one of raftudp's own keys."""


_ERRORS: Final[dict[Failure, tuple[type[NotDone], str]]] = {
    Failure.FUTURE_REVISION: (FutureRevision, "the revision is in the future"),
    Failure.LEASE_NOT_FOUND: (LeaseNotFound, "there is no such lease. It may have expired"),
    Failure.LEASE_EXISTS: (LeaseExists, "the lease exists already. Choose another ID"),
    Failure.LEASE_FORBIDDEN: (LeaseForbidden, "the lease has keys that the caller may not use"),
    Failure.KEY_NOT_FOUND: (KeyNotFound, "the key is absent"),
    Failure.RESERVED_KEY: (ReservedKey, f"keys below {RESERVED_PREFIX.decode()} are reserved"),
    Failure.DIFFERENT: (NotDone, "the key has another value"),
}


def error_of(failure: Failure, revision: int = 0) -> ClientError:
    """The error for a failure that a replica reported."""
    if failure is Failure.FORGOTTEN:
        text = "the write was committed, but the replicas no longer have its result"
        return OutcomeUnknown(f"result unknown: {text}. Read the keys to check", "")
    if failure is Failure.TOO_LARGE:
        text = "the transaction compares too many keys, or keeps too many large values"
        return InvalidRequest(f"{text}. Nothing was changed. Divide it")
    if failure is Failure.COMPACTED:
        return Compacted("not done: the revision was compacted", revision=revision)

    kind, text = _ERRORS[failure]
    return kind(f"not done: {text}")
