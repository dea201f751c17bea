"""Checks whether all replicas hold the same data, by a digest at one index.

Replicas apply the same log, but not at the same time. So the client names an index, and each
replica computes the digest when it has applied exactly that index. In a cluster without writes this
is the last committed index. With writes, replicas are past it before they are asked, so the client
names a later one, further ahead each time.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from raftudp.client.inspection.directory import address_of_sender
from raftudp.client.requests import Question, TimedQuestions
from raftudp.client.results import ServerReport, Value
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.errors import ClientError, NoAnswer
from raftudp.formats.wire.admin_messages import DigestAnswer, DigestRequest

ANSWER_TIMEOUT_S: Final = 1.0
"""Timeout of one request for a digest, in seconds. A running replica answers at once."""
PAUSE_S: Final = 0.02
"""Seconds between two requests for a replica's data digest while it is not computed yet."""
FIRST_LEAD: Final = 16
"""Number of log entries by which the index to compare is set ahead of the highest applied index,
after a replica has missed the first choice. Each further miss multiplies it by `LEAD_FACTOR`.
"""
LEAD_FACTOR: Final = 4
PATIENCE_US: Final = 500_000
"""How long to wait for any replica to reach a future index. After that, the comparison assumes that
the writes have stopped.
"""


class ServerDigest(NamedTuple):
    """The digest and key count of one server's data, or the reason why they are not known."""

    name: str
    address: str
    digest: str | None
    """The SHA-256 digest of the server's data, in hexadecimal. None if it is not known."""
    keys: int | None
    """How many keys the server holds. None if the digest is not known."""
    error: str | None
    """Why the server's digest is not known. None if it is known."""


class Comparison(NamedTuple):
    """Whether all replicas hold the same data."""

    equal: bool | None
    """Whether all replicas hold the same data. None if those that were compared do, but some could
    not be compared.
    """
    index: int  # type: ignore[assignment]  # hides tuple.index, which is not used
    """The log index at which the replicas were compared."""
    different: tuple[str, ...]
    """The names of the servers whose data differs from that of the majority of the compared
    servers. Without such a majority, the names of all compared servers.
    """
    servers: tuple[ServerDigest, ...]


class ComparisonProgress:
    """A comparison, without I/O. Send `questions`, and give their outcomes to `receive`, until it
    returns a result.
    """

    def __init__(self, reports: Sequence[ServerReport], now_us: int, timeout_us: int) -> None:
        """Start a comparison. `reports`: the status of all servers. `timeout_us`: how long to wait
        for servers that are behind. Raises NoAnswer if no server has data.
        """
        self._reports = [each for each in reports if not (each.answer and each.answer.is_dismissed)]
        """The status of each server, except removed servers, which no longer get the data."""
        statuses = [each.answer for each in self._reports if each.answer and each.answer.cluster]
        if not statuses:
            raise NoAnswer("no server that has data answers; 'why' shows the reason", "silent")

        cluster = max(statuses, key=lambda status: status.term).cluster
        self._errors: dict[str, str] = {}
        for report in self._reports:
            error = _obstacle(report, cluster)
            if error is not None:
                self._errors[report.server] = error

        self._index = max(status.commit_index for status in statuses if status.cluster == cluster)
        self._lead = 0
        self._chosen_us = now_us
        """When the log index at which the replicas are compared was last chosen."""
        self._end_us = now_us + timeout_us

        self._answers: dict[str, DigestAnswer] = {}
        """Each server's latest answer to the request for its digest at `_index`, by address."""

    def questions(self) -> TimedQuestions:
        """Return a digest request for each server that has neither failed nor sent its digest."""
        return [
            (Question(DigestRequest(0, self._index), address_of_sender(report)), ANSWER_TIMEOUT_S)
            for report in self._reports
            if report.server not in self._errors and not self._has_digest(report.server)
        ]

    def receive(
        self, outcomes: Mapping[str, Value | ClientError], now_us: int
    ) -> Comparison | None:
        """Process the outcomes of all questions. Returns the result if the comparison is over."""
        for server, outcome in outcomes.items():
            if isinstance(outcome, DigestAnswer):
                self._answers[server] = outcome
            else:
                self._errors[server] = "stopped answering: it is overloaded, or has ended"

        asked = [server for server in self._answers if server not in self._errors]
        if all(map(self._has_digest, asked)):
            return self._result()

        is_over = now_us >= self._end_us
        waiting = [self._answers[server] for server in asked if not self._has_digest(server)]
        if any(self._is_computing(answer) for answer in waiting):
            return None
        if is_over:
            return self._give_up()

        is_missed = any(not answer.is_expected for answer in waiting)
        is_reached = any(map(self._has_digest, asked))
        if is_missed:
            self._lead = max(FIRST_LEAD, self._lead * LEAD_FACTOR)
            self._choose_index(now_us)
        elif self._lead and not is_reached and now_us - self._chosen_us >= PATIENCE_US:
            self._lead = 0
            self._choose_index(now_us)
        return None

    def _has_digest(self, server: str) -> bool:
        return server in self._answers and bool(self._answers[server].digest)

    def _is_computing(self, answer: DigestAnswer) -> bool:
        return answer.is_expected and answer.applied_index >= self._index and not answer.digest

    def _choose_index(self, now_us: int) -> None:
        """Ask again for the digests at another index."""
        applied = max(answer.applied_index for answer in self._answers.values())
        self._index = applied + self._lead
        self._chosen_us = now_us
        self._answers.clear()

    def _give_up(self) -> Comparison:
        """End the comparison after its timeout, with an error for each server that has sent no
        digest.
        """
        for server, answer in self._answers.items():
            if server not in self._errors and not answer.digest:
                self._errors[server] = (
                    f"is behind: it has applied index {answer.applied_index}, not {self._index}"
                    if answer.applied_index < self._index
                    else "is too busy to compute a digest: try again later"
                )
        return self._result()

    def _result(self) -> Comparison:
        servers = tuple(self._digest_of(report) for report in self._reports)
        different = _different(servers)
        is_complete = all(server.error is None for server in servers)
        equal: bool | None = None
        if different:
            equal = False
        elif is_complete:
            equal = True
        return Comparison(equal, self._index, different, servers)

    def _digest_of(self, report: ServerReport) -> ServerDigest:
        name = report.name or report.server
        error = self._errors.get(report.server)
        if error is not None:
            return ServerDigest(name, report.server, digest=None, keys=None, error=error)

        answer = self._answers[report.server]
        return ServerDigest(name, report.server, answer.digest.hex(), answer.keys_count, error=None)


def _different(servers: Sequence[ServerDigest]) -> tuple[str, ...]:
    """Return the names of the servers whose digest differs from that of the majority. Without a
    majority, return all that have a digest.
    """
    compared = [server for server in servers if server.digest is not None]
    counts = Counter(server.digest for server in compared)
    usual = {digest for digest, count in counts.items() if 2 * count > len(compared)}
    return tuple(server.name for server in compared if server.digest not in usual)


def _obstacle(report: ServerReport, cluster: Cluster | None) -> str | None:
    """Why a server can't be compared, as far as its status shows it."""
    if report.answer is None:
        return report.error or "does not answer"
    if report.answer.cluster is None:
        return "is empty"
    if report.answer.cluster != cluster:
        return "belongs to another cluster, or to an older recovery epoch"
    return None
