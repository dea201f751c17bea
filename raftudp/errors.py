"""All exceptions that raftudp raises on purpose.

Local errors come from a setting, an argument, or a call that is not allowed. Remote errors come
from a peer that sent bytes that are not a valid message. Decoding an invalid datagram or message
raises only a `RemoteError`.
"""

from enum import StrEnum
from typing import Final, NamedTuple, Protocol


class Diagnosis(Protocol):
    """What is wrong with a cluster."""

    @property
    def cause(self) -> str:
        """The name of the cause, as in `Explanation.cause`."""

    @property
    def problem(self) -> str:
        """The cause as text."""

    @property
    def command(self) -> str | None:
        """The command that the user should run next; None if no command helps."""


class Route(NamedTuple):
    """What a client knows about the way to one server."""

    send_error: str | None = None
    """The kernel's error, if no datagram could be sent to the server."""
    aliases: frozenset[str] = frozenset()
    """The other known `host:port` with the same IP address."""


UNKNOWN_ROUTE: Final = Route()


class RaftudpError(Exception):
    """Base class of all errors here. The text says what failed, why, and what to do."""

    finding: Diagnosis | None = None
    """The diagnosis of the cluster, if a problem of the cluster caused this error; otherwise None.
    The error message then ends with the advice of the diagnosis.
    """
    is_overload = False
    """Whether the error was caused by too many requests."""

    _is_final = False
    """Whether every retry of the call by this client would fail in the same way."""
    _outcome_text = ""
    _setting: tuple[str, str] | None = None

    def __init__(
        self,
        *arguments: object,
        finding: Diagnosis | None = None,
        is_overload: bool = False,
        is_final: bool = False,
    ) -> None:
        super().__init__(*arguments)

        # Only what was given is stored, because a user's subclass may have other defaults.
        if finding is not None:
            self.finding = finding
        if is_overload:
            self.is_overload = True
        if is_final:
            self._is_final = True

    def __reduce__(self) -> tuple[object, ...]:
        # By default, pickle calls the class with `args`. That fails for errors whose constructor
        # takes more, and a `multiprocessing.Pool` then waits for ever for the result.
        return _rebuilt, (type(self), self.args), self.__dict__


def _rebuilt(kind: type[RaftudpError], arguments: tuple[object, ...]) -> RaftudpError:
    return kind.__new__(kind, *arguments)


class ConfigurationError(RaftudpError):
    """A setting is missing or wrong. The program does not start (exit status 2)."""


class KeyFileError(ConfigurationError):
    """The keys in a key file can't be used.

    The message consists of `problem` and `advice`. They are also stored separately, because the
    advice does not apply to a replica that is already running.
    """

    def __init__(self, problem: str, advice: str) -> None:
        super().__init__(problem, advice)
        self.problem = problem
        self.advice = advice

    def __str__(self) -> str:
        return f"{self.problem}; {self.advice}"


class TextError(RaftudpError, ValueError):
    """Bytes from the user are not valid text. The message names the line and the reason."""


class EncodeError(RaftudpError):
    """A value does not fit the format of its message or snapshot. This is a bug in raftudp."""


class StorageError(RaftudpError):
    """The data directory can't be read or written. The process ends (exit status 1)."""


class DamageError(RaftudpError):
    """A file in the data directory is damaged. The message names the file and the place."""


class MachineError(ConfigurationError):
    """A user's own state machine can't run here. The process ends (exit status 2) without applying
    the commands that it could not run.
    """


class KubernetesError(RaftudpError):
    """The Kubernetes API server did not answer or refused a request. `status` is the HTTP status,
    if there is one.
    """

    def __init__(self, message: str, status: int | None = None) -> None:
        super().__init__(message)
        self.status = status


class RemoteError(RaftudpError):
    """Base class of errors that the other side of the network causes."""


class DecodeError(RemoteError):
    """Bytes are not a valid message. Decoding raises no other error."""


class DatagramRefusal(StrEnum):
    """Why a datagram was refused. The value appears in the metrics and in the log."""

    SHORT = "short"
    VERSION = "version"
    """It has another version of the format."""
    UNKNOWN_KEY = "unknown-key"
    UNAUTHENTICATED = "unauthenticated"
    REPLAYED = "replayed"
    MALFORMED = "malformed"
    MISADDRESSED = "misaddressed"
    """It is for another server, instance or cluster."""


class EnvelopeError(RemoteError):
    """A datagram was refused before its content was decoded."""

    def __init__(self, reason: DatagramRefusal) -> None:
        super().__init__(f"datagram refused: {reason}")
        self.reason = reason


class ClientError(RaftudpError):
    """Base class of all errors that a client's call raises."""


class InvalidRequest(ClientError, ValueError):
    """The request is not valid, for example because a key is too long. Nothing was changed."""


class InvalidValue(ClientError, ValueError):
    """A value does not fit the type of its view, queue or counter, or the function of `update` has
    returned none. Nothing was written.
    """

    def __init__(self, message: str, key: bytes) -> None:
        super().__init__(message)
        self.key: bytes = key
        """The key of the value, including any prefix of the view or queue."""


class NotDone(ClientError):
    """The operation was not executed and never will be. It is safe to call again."""


class StoreFull(NotDone):
    """The write would add data, and the data of the cluster has reached its limit. Delete keys or
    raise the limit (`--data-bytes-maximum`). Deletes always work, and so do writes that add no
    data.
    """


class RestoreInProgress(NotDone):
    """A restore of a backup is running, or was interrupted. Writes are refused until it has ended.
    So are reads, if the cluster had no data before. Wait a second, and call again.
    """


class Compacted(NotDone):
    """The replicas no longer have the keys of this revision. Read a later one."""

    revision = 0
    """The first revision at which a watch can start, if a watch raised the error; otherwise 0."""

    def __init__(self, *arguments: object, revision: int = 0) -> None:
        super().__init__(*arguments)
        if revision:
            self.revision = revision


class FutureRevision(NotDone):
    """The revision is higher than the current one."""


class KeyNotFound(NotDone):
    """The write needs a key that exists, and the key is absent. It may have expired."""


class LeaseExists(NotDone):
    """Another lease has the ID that was chosen for a new one."""


class LeaseNotFound(NotDone):
    """There is no such lease. It may have expired."""


class CallRejected(NotDone):
    """Your own state machine rejected a command or a query, or failed on it."""


class LockHeld(NotDone):
    """The lock did not become free for this client before the timeout."""


class LockLost(ClientError):
    """This client no longer holds the lock. Another client may have it."""


class JobLost(ClientError):
    """This worker no longer has the job. Another worker may run it."""


class OutcomeUnknown(ClientError):
    """A write may have been executed, or may still be. So a read that shows the old value does not
    prove that it failed. See raftudp/docs/guides/python/timeouts.md.

    `request_id` identifies the write in the replicas' logs.
    """

    def __init__(self, message: str, request_id: str) -> None:
        super().__init__(message)
        self.request_id = request_id


class SessionExpired(OutcomeUnknown):
    """The replicas no longer have this client's session, so they can't tell whether the write was
    executed.
    """


class NoAnswer(ClientError):
    """A read got no answer in time. It changed nothing, so it is safe to call again.

    `reason` is one of: `silent` (no server answered), `no-leader`, `not-open` (the cluster is not
    open to clients yet), `blank` (the servers are empty), `other-cluster`, `slow` (the leader did
    not answer in time), `closed` (the client was closed). Waiting does not help with `quorum-lost`
    (a majority lost its data) and `total-loss` (all servers did).
    """

    _route = UNKNOWN_ROUTE

    def __init__(
        self,
        message: str,
        reason: str,
        *,
        finding: Diagnosis | None = None,
        is_overload: bool = False,
        is_final: bool = False,
        route: Route = UNKNOWN_ROUTE,
    ) -> None:
        super().__init__(message, finding=finding, is_overload=is_overload, is_final=is_final)
        self.reason = reason
        self._route = route


class NameNotResolved(NoAnswer):
    """The name of a server can't be resolved. `reason` is `silent`."""

    def __init__(
        self,
        message: str,
        name: str,
        *,
        finding: Diagnosis | None = None,
        is_final: bool = False,
        route: Route = UNKNOWN_ROUTE,
    ) -> None:
        super().__init__(message, "silent", finding=finding, is_final=is_final, route=route)
        self.name = name
        """A text that lists each host name that can't be resolved, with the reason in parentheses.
        """


class ChangesLost(ClientError):
    """A watch can't continue, because changes after its position are lost or were undone.

    The text says why. A new watch without `after` begins with the current contents.
    """

    begins_after: int | None = None
    """The revision at which the available history begins: a replica still had all later changes.
    None if the watch failed for a reason other than missing history.
    """

    def __init__(self, *arguments: object, begins_after: int | None = None) -> None:
        super().__init__(*arguments)
        if begins_after is not None:
            self.begins_after = begins_after


class BackupGone(ClientError):
    """The replica no longer has this backup. Start a new one."""


class BackupError(ClientError):
    """A backup was not made or not restored, or the file is not a backup. The text says what to
    do.
    """


class FoundingError(ClientError):
    """A cluster was not created. The text says what to do."""


class RecoveryError(ClientError):
    """A cluster was not recovered, or not completely. The text says what to do."""


# ---- what only raftudp needs of an error: these are not methods, because users hold the errors


def setting_error[ErrorT: RaftudpError](kind: type[ErrorT], name: str, problem: str) -> ErrorT:
    """Create an error about one setting. The message begins with its command-line option."""
    option = name.replace("_", "-")
    error = kind(f"--{option}: {problem}")
    error._setting = name, problem
    return error


def setting_of(error: RaftudpError) -> tuple[str, str] | None:
    """The name of the setting that caused the error, such as `data_directory`, and a description of
    its problem. None if the error is not about one setting.
    """
    return error._setting


def with_reason[ErrorT: RaftudpError](error: ErrorT, why: RaftudpError | str) -> ErrorT:
    """Append `why` to the message of `error`, and return `error`. If `why` is an error, its
    `finding` and its flags are copied too.
    """
    if isinstance(why, RaftudpError):
        error.finding = why.finding
        error._outcome_text = f"{error}{why._outcome_text}"
        error.is_overload = why.is_overload
        error._is_final = why._is_final

    error.args = (f"{error}{why}",)
    return error


def outcome_text(error: RaftudpError) -> str:
    """The beginning of the error's message, which says what happened to the request. It is only
    meaningful if the error has a `finding`.
    """
    return error._outcome_text


def without_advice(error: RaftudpError) -> str:
    """The error's message without the advice of its `finding` and without the final period, for use
    inside another sentence.
    """
    if error.finding is None:
        text = str(error)
    else:
        text = error._outcome_text + error.finding.problem
    return text.removesuffix(".")


def route_of(error: NoAnswer) -> Route:
    """After a request to one server, what is known about the way there."""
    return error._route


def is_passing(error: ClientError) -> bool:
    """Whether the same call of the same client can succeed later.

    This includes errors that last until an administrator acts, such as a lost quorum or a full
    store: the client continues afterwards. Any other error needs a new client or another program.
    """
    return isinstance(error, NoAnswer | NotDone | OutcomeUnknown) and not error._is_final
