"""What `status()` and `explain()` of a client return."""

from collections.abc import Iterable
from typing import Final, NamedTuple

from raftudp.core.consensus.vocabulary import Cluster
from raftudp.errors import ClientError, NoAnswer
from raftudp.formats.wire.client_messages import StatusAnswer

FOREIGN_CAUSE: Final = "other-cluster"
"""The cause in the report about an unlisted address at which another cluster answers."""


class _ErrorText(str):
    """An error message that also carries the name of its cause, and the kernel's error if the
    request could not be sent.

    These are not fields of `ServerReport`, because a fifth field would break programs that
    unpack reports.
    """

    cause = ""
    send_error = ""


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
        return self.error.cause if isinstance(self.error, _ErrorText) else ""


def failure_report(server: str, name: str | None, error: object, cause: str = "") -> ServerReport:
    """The report about a server that did not answer."""
    text = _ErrorText(error)
    text.cause = cause
    if isinstance(error, ClientError) and error.finding is not None:
        text.cause = error.finding.cause
    if isinstance(error, NoAnswer):
        text.send_error = error._send_error
    return ServerReport(server, name, None, text)


def is_foreign(answer: StatusAnswer, ours: Iterable[Cluster | None]) -> bool:
    """Whether a server belongs to another cluster than all of `ours`, in any recovery epoch. False
    if the server is empty, or if `ours` names no cluster.
    """
    our_ids = {cluster.cluster_id for cluster in ours if cluster is not None}
    return bool(our_ids) and answer.cluster is not None and answer.cluster.cluster_id not in our_ids


def is_foreign_error(outcome: object) -> bool:
    """Whether the outcome of a status request says that another cluster has answered."""
    return isinstance(outcome, NoAnswer) and outcome.reason == FOREIGN_CAUSE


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
