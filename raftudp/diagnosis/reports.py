"""What `status()` and `explain()` of a client return."""

from collections.abc import Iterable
from typing import NamedTuple, Self

from raftudp.core.consensus.vocabulary import Cluster
from raftudp.diagnosis.causes import Cause
from raftudp.errors import ClientError, NoAnswer, route_of
from raftudp.formats.wire.client_messages import StatusAnswer


class _ErrorText(str):
    """An error message that also carries the name of its cause, and the kernel's error if the
    request could not be sent.

    These are not fields of `ServerReport`, because a fifth field would break programs that
    unpack reports.
    """

    cause: str | None
    send_error: str | None

    def __new__(
        cls, error: object, *, cause: str | None = None, send_error: str | None = None
    ) -> Self:
        text = super().__new__(cls, error)
        text.cause = cause
        text.send_error = send_error
        return text


class ServerReport(NamedTuple):
    """The status of one server, or the reason why it is not known. Exactly one of `answer` and
    `error` is None.
    """

    server: str
    """The address at which the server was asked, as `host:port`."""
    name: str | None
    """The server's name, or None if it is not known."""
    answer: StatusAnswer | None
    error: str | None

    @property
    def cause(self) -> str:
        """The cause of the error, if it is known."""
        if isinstance(self.error, _ErrorText) and self.error.cause is not None:
            return str(self.error.cause)
        return ""


def failure_report(
    server: str, name: str | None, error: object, cause: str | None = None
) -> ServerReport:
    """The report about a server that did not answer."""
    if isinstance(error, ClientError) and error.finding is not None:
        cause = error.finding.cause
    send_error = route_of(error).send_error if isinstance(error, NoAnswer) else None

    text = _ErrorText(error, cause=cause, send_error=send_error)
    return ServerReport(server, name, None, text)


def is_foreign(answer: StatusAnswer, ours: Iterable[Cluster | None]) -> bool:
    """Whether a server belongs to another cluster than all of `ours`, in any recovery epoch. False
    if the server is empty, or if `ours` names no cluster.
    """
    our_ids = {cluster.cluster_id for cluster in ours if cluster is not None}
    return bool(our_ids) and answer.cluster is not None and answer.cluster.cluster_id not in our_ids


def is_foreign_error(outcome: object) -> bool:
    """Whether the outcome of a status request says that another cluster has answered."""
    return isinstance(outcome, NoAnswer) and outcome.reason == Cause.OTHER_CLUSTER


def send_errors_of(reports: Iterable[ServerReport]) -> dict[str, str]:
    """The kernel's error for each server to which no datagram could be sent, by address."""
    return {
        server: error.send_error
        for server, _, _, error in reports
        if isinstance(error, _ErrorText) and error.send_error
    }


class ServerExplanation(NamedTuple):
    """What is known about one server."""

    name: str
    address: str
    text: str


class Explanation(NamedTuple):
    """Why a cluster does not work, or that it does."""

    cause: str
    """The name of the most likely cause, from raftudp/docs/reference/causes.md, or "none" if
    nothing is wrong.
    """
    text: str
    """The description of the problem and of the next step, without the command."""
    servers: tuple[ServerExplanation, ...]
    command: str | None
    """The next command to run, or None if no command helps."""
