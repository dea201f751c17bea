"""The names and addresses of the servers, from the command line and from their own answers."""

import os
from collections.abc import Collection, Iterable, Mapping
from typing import TYPE_CHECKING, NamedTuple

from raftudp.client.calls import STATUS_TIMEOUT_S
from raftudp.client.inspection.directory import numbers_in_order
from raftudp.client.results import ServerReport
from raftudp.client.same_replica import ReplicaAddress
from raftudp.common.user_text import unusual_characters
from raftudp.diagnosis.causes import Cause
from raftudp.diagnosis.failed_request import NO_KEY, with_errors
from raftudp.diagnosis.reports import failure_report, send_errors_of
from raftudp.errors import ClientError, NotDone, RaftudpError
from raftudp.formats.wire import replica_states
from raftudp.formats.wire.client_messages import StatusAnswer
from raftudp_shell.parsing.arguments import LEADER, candidates

if TYPE_CHECKING:
    from raftudp.client.blocking_client import Client
    from raftudp.operations.local.controls import Controls
    from raftudp.operations.local.process_manager import ProcessManager

_STOPPED = "stopped"
"""The cause that the shell itself assigns to a silent server that is stopped. Its error message
already begins with the server's name.
"""
_OUTSIDE = "no-member"
"""The cause that the shell itself assigns to a silent server that is not a member. Its error
message also begins with the server's name.
"""
NO_LEADER = "there is no leader now; 'why' shows the reason"
POLL_INTERVAL_S = 0.05
NO_REQUEST_ID = ""
"""The empty request ID for an `OutcomeUnknown` that the shell raises itself, when an accepted
request shows no effect yet, or only some of many changes were made.
"""


def require_answers(reports: tuple[ServerReport, ...]) -> tuple[ServerReport, ...]:
    """Return the reports. Raises NotDone if no server answered."""
    if all(report.answer is None for report in reports):
        from raftudp.diagnosis.advice import ERROR_CANT_SEND, ERROR_NO_STATUS

        send_errors = send_errors_of(reports)
        if send_errors and len(send_errors) == len(reports):
            finding = ERROR_CANT_SEND.found(unsent=with_errors(send_errors))
            raise NotDone(str(finding))

        has_no_key = any(report.cause == Cause.WRONG_KEY for report in reports)
        key_advice = NO_KEY if has_no_key else ""
        raise NotDone(str(ERROR_NO_STATUS.found(no_key=key_advice)))
    return reports


def named_error(report: ServerReport) -> str:
    """Return the error message of a server's report, with the server's name in front where that is
    needed. The client library's messages name only the address.
    """
    is_named = report.name == report.server or report.cause in (_STOPPED, _OUTSIDE)
    return f"{report.error}" if is_named else f"{report.name}: {report.error}"


def is_kubernetes(address: str) -> bool:
    """Whether this process runs in a pod, or `address` is a DNS name inside Kubernetes."""
    from raftudp.system.kubernetes.api import HOST_VARIABLE

    host = address.rpartition(":")[0]
    return HOST_VARIABLE in os.environ or ".svc" in host or host.endswith(".cluster.local")


def _members(reports: Iterable[ServerReport]) -> set[str]:
    """The members according to the latest leader. Empty if no leader answers."""
    answers = [report.answer for report in reports if report.answer is not None]
    leaders = [answer for answer in answers if answer.role == replica_states.LEADER]
    latest = max(leaders, key=lambda answer: answer.term, default=None)
    return set() if latest is None else {member.name for member in latest.membership.members}


class CurrentLeader(NamedTuple):
    """The name, address and term of the leader. They are also the JSON fields of `leader`."""

    name: str
    address: str
    term: int


def leader_of(reports: tuple[ServerReport, ...]) -> CurrentLeader | None:
    """The leader, according to the servers with the highest term. Empty servers don't count."""
    answers = [report.answer for report in reports if report.answer and report.answer.cluster]
    term = max((answer.term for answer in answers), default=0)
    for answer in answers:
        if answer.term == term and answer.leader.name:
            return CurrentLeader(answer.leader.name, answer.leader.address, term)
    return None


def _name_of_leader(reports: tuple[ServerReport, ...]) -> str:
    leader = leader_of(require_answers(reports))
    if leader is None:
        raise NotDone(f"'{LEADER}' names no server, because {NO_LEADER}")
    return leader.name


def member_name(typed: str, reports: tuple[ServerReport, ...]) -> str:
    """Return the leader's name if `typed` is `leader`, and otherwise `typed` unchanged. A server
    that is itself named `leader` takes precedence, even if it was removed.
    """
    names = {report.name for report in reports}
    for report in reports:
        if report.answer:
            membership = report.answer.membership
            names.update(membership.dismissed)
            names.update(member.name for member in membership.members)

    if typed == LEADER and typed not in names:
        return _name_of_leader(reports)
    return typed


class UnknownServer(RaftudpError):
    """A name is unknown, or matches several servers."""


class Servers:
    """All known servers, from the command line and from answers."""

    def __init__(
        self,
        client: Client,
        named: Mapping[str, str],
        processes: ProcessManager | None = None,
        controls: Controls | None = None,
    ) -> None:
        """Create the list of servers. `named` has the given addresses by name. `processes` knows
        which processes have ended, and `controls` which are paused.
        """
        self._controls = controls
        self._client = client
        self._processes = processes
        self._given_names = {address: name for name, address in named.items()}
        self._addresses = dict(named)
        self._unconfirmed = dict(named)
        """The address of each given name that may be either a replica's name or a label."""
        self._own_names: dict[str, str] = {}
        """The replica's own name, for each given name that is only the user's label for it."""
        self._unnamed: set[str] = set()
        """The addresses of the servers that did not answer and whose names are not known. `status`
        shows such an address in place of a name, and commands accept it as one.
        """

    def ask(self) -> tuple[ServerReport, ...]:
        """Ask all servers for their status, and return the reports sorted by name. A server whose
        name is not known gets its address as its name.
        """
        reports = tuple(self._client.status())
        for report in reports:
            self._learn(report)

        names = self._given_names | {address: name for name, address in self._addresses.items()}
        members = _members(reports)
        named = []
        for report in reports:
            name = report.name or names.get(report.server, report.server)
            named.append(self._told(report, name, members))

        # A name from `--servers` can show that a silent address belongs to a listed replica.
        answering = {report.name for report in named if report.answer is not None}
        silent = {report.name: report for report in named if report.name not in answering}
        named = [report for report in named if report.answer or report in silent.values()]

        self._unnamed = {report.server for report in named if report.name == report.server}
        for report in named:
            if report.name is not None and report.name != report.server:
                self._addresses.setdefault(report.name, report.server)

        named.sort(key=lambda report: numbers_in_order(report.name or ""))
        return tuple(named)

    def _told(self, report: ServerReport, name: str, members: Collection[str]) -> ServerReport:
        """Add the server's name to the report, and the reason for its silence if the shell knows
        it. `members` are the current members, if a leader named them.
        """
        if report.answer is None and self._is_stopped(name):
            return failure_report(report.server, name, self._why_stopped(name), _STOPPED)

        if report.answer is None and members and name != report.server and name not in members:
            from raftudp.diagnosis.advice import HINT_NO_MEMBER

            return failure_report(report.server, name, f"{name} {HINT_NO_MEMBER}", _OUTSIDE)

        is_unexplained = report.cause == Cause.NO_ANSWER and not send_errors_of([report])
        if is_unexplained and self._processes is None and is_kubernetes(report.server):
            from raftudp.diagnosis.advice import HINT_SILENT_POD

            text = f"{report.server} {HINT_SILENT_POD}"
            return failure_report(report.server, name, text, report.cause)
        return report._replace(name=name)

    def refuse_paused(self, names: Iterable[str]) -> None:
        """Raise NotDone if one of these servers is paused."""
        if paused := next(filter(self._is_paused, names), None):
            raise NotDone(self._why_stopped(paused))

    def _is_paused(self, name: str) -> bool:
        return self._controls is not None and name in self._controls.faults().paused

    def _is_stopped(self, name: str) -> bool:
        """Whether this shell started the server's process, and it has ended or is paused."""
        has_ended = self._processes is not None and not self._processes.is_running(name)
        return has_ended or self._is_paused(name)

    def _why_stopped(self, name: str) -> str:
        """Why the server's process does not run, and what to do."""
        from raftudp.diagnosis.advice import HINT_PAUSED, HINT_STOPPED

        if self._is_paused(name):
            return f"{name} {HINT_PAUSED.format(name=name)}"
        assert self._processes is not None, "only a process manager knows that a process has ended"
        failure = self._processes.failure(name)
        how = "is stopped" if failure is None else failure.text
        if failure is not None and failure.is_permanent:
            return f"{name} {how}"
        return f"{name} {HINT_STOPPED.format(how=how, name=name)}"

    def _learn(self, report: ServerReport) -> None:
        if report.answer is None:
            return

        self._learn_label(report.server, report.answer)
        self._addresses[report.answer.name] = report.server
        for member in report.answer.membership.members:
            is_displaced = (
                member.name != report.answer.name
                and self._addresses.get(member.name) == report.server
            )
            if is_displaced or member.name not in self._addresses:
                self._addresses[member.name] = member.address

    def _learn_label(self, address: str, answer: StatusAnswer) -> None:
        """Bind a given name to the first replica that answers at its address, unless a member or a
        removed member has that name.
        """
        members = [member.name for member in answer.membership.members]
        for name in (answer.name, *members, *answer.membership.dismissed):
            self._unconfirmed.pop(name, None)

        given_name = self._given_names.get(address)
        if given_name is None:
            return

        is_unknown = self._unconfirmed.pop(given_name, None) is not None
        # If the user knows this replica's own name, another name can't be a label for it.
        if is_unknown and answer.name not in self._given_names.values():
            self._own_names[given_name] = answer.name

    def known(self) -> dict[str, str]:
        """The addresses by name. The servers are asked if no name is known yet."""
        if not self._addresses:
            self.ask()
        names = sorted(self._addresses, key=numbers_in_order)
        return {name: self._addresses[name] for name in names}

    def resolve(self, typed: str) -> str:
        """Return the full name of the server whose name is or begins with `typed`. The word
        `leader` means the current leader, unless a name begins with it. Raises `UnknownServer` if
        no server or several servers match.

        The servers are asked unless `typed` is a complete known name, because others may have
        joined.
        """
        if typed in self.known():
            return typed

        reports = self.ask()
        known = self.known()
        found = candidates([*known, *sorted(self._unnamed)], typed)
        if len(found) == 1:
            return found[0]

        if found:
            raise UnknownServer(f"'{typed}' is ambiguous: {', '.join(found)}")
        if typed == LEADER:
            return _name_of_leader(reports)
        if known:
            raise UnknownServer(
                f"there is no server '{typed}'{unusual_characters(typed)}; known are"
                f" {', '.join(known)}"
            )
        raise UnknownServer(f"no server answered, so the name '{typed}' can't be looked up")

    def has_name(self, typed: str) -> bool:
        """Whether the name of a server is or begins with `typed`."""
        return bool(candidates(self.known(), typed))

    def full_name(self, typed: str) -> str:
        """Expand an abbreviated server name without asking the servers. Returns `typed` unchanged
        unless exactly one known name matches.
        """
        found = candidates(self._addresses, typed)
        return found[0] if len(found) == 1 else typed

    def require_answer(self, name: str) -> StatusAnswer:
        """Ask the server `name`, as returned by `resolve`, for its status. Raises NotDone if it is
        stopped, or does not answer within `STATUS_TIMEOUT_S`.
        """
        if self._is_stopped(name):
            raise NotDone(self._why_stopped(name))

        if name in self._unconfirmed:
            address = self._unconfirmed[name]
            answer = self._status_at(address, name)
            self._learn_label(address, answer)
            if answer.name == self._own_names.get(name, name):
                return answer

        return self._status_at(self.address(name), name)

    def _status_at(self, address: str, name: str) -> StatusAnswer:
        outcome = self._client.ask_status([address], timeout=STATUS_TIMEOUT_S)[address]
        if isinstance(outcome, ClientError):
            report = self._told(failure_report(address, name, outcome), name, ())
            raise NotDone(f"{name}: {report.error}")
        return outcome.answer

    def address(self, name: str) -> str:
        """The address `host:port` of a server that `resolve` returned. If the server has a name,
        no other replica can answer a request to the result.
        """
        if name not in self._addresses:
            return name
        return ReplicaAddress(self._addresses[name], self._own_names.get(name, name))
