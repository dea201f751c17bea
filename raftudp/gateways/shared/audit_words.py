"""The words with which the audit log and the answers name an operation and its outcome."""

from enum import StrEnum


class Operation(StrEnum):
    """The `operation` of a caller's audit line. The dashboard's buttons have their own words."""

    CALL = "call"
    CAMPAIGN = "campaign"
    CODE = "code"
    COMPACT = "compact"
    DELETE = "delete"
    DELETE_RANGE = "delete-range"
    EXPIRE = "expire"
    GRANT = "grant"
    LOCK = "lock"
    PROCLAIM = "proclaim"
    PUT = "put"
    RELEASE = "release"
    RENEW = "renew"
    RESIGN = "resign"
    REVOKE = "revoke"
    SIGN_IN = "sign-in"
    TRANSACTION = "transaction"


class Outcome(StrEnum):
    """Whether a request was executed."""

    DONE = "done"
    NOT_DONE = "not done"
    UNKNOWN = "unknown"
