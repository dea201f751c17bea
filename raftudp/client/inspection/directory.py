"""The names and addresses of the servers, from their own answers, and the reports of `status`."""

from collections.abc import Collection, Mapping, Sequence

from raftudp.client.connection.server_addresses import parse_servers
from raftudp.client.requests import Question, TimedQuestions
from raftudp.client.results import ServerReport, Value
from raftudp.client.same_replica import ReplicaAddress, is_same_replica
from raftudp.core.consensus.vocabulary import Cluster, Member
from raftudp.diagnosis.advice import HINT_FOREIGN, HINT_WRONG_REPLICA, SILENT_ADVICE
from raftudp.diagnosis.causes import Cause
from raftudp.diagnosis.finding import Finding
from raftudp.diagnosis.reports import failure_report, is_foreign
from raftudp.errors import ClientError, InvalidRequest, NoAnswer, NotDone, route_of
from raftudp.formats.wire.client_messages import LeaderHint, Status, StatusAnswer
from raftudp.formats.wire.replica_states import READY

SILENT_TIMEOUT_S = 0.3
"""The longest timeout, in seconds, of a status request to a server that did not answer the previous
one or was told to stop.
"""


class Directory:
    """Names and addresses of all known servers, configured ones first."""

    def __init__(self, servers: Sequence[str]) -> None:
        self.servers = tuple(servers)
        """The addresses of the configured servers, as the user specified them."""
        self._addresses: dict[str, str] = {}
        """The address of each server, by name. A listed address at which a server answered has
        priority over one from the membership.
        """
        self._answered_as: dict[str, str] = {}
        """The name of the replica that last answered, by configured address."""
        self._clusters: dict[str, Cluster] = {}
        """The cluster that last answered, by configured address."""
        self._members: Sequence[Member] = ()
        """The member list of the latest answer that had one."""
        self._silent: set[str] = set()
        """The addresses of the servers that did not answer their latest status request, or were
        told to stop.
        """
        self._former: set[str] = set()
        """The unlisted addresses from which members have moved away. Each is asked until it is
        silent, because the member's old process may still run there.
        """
        self._followed: Cluster | None = None
        """The cluster whose membership has given the addresses. A client that only asks for the
        status and administers has not used any cluster, so this one takes that place.
        """

    def questions(self, asked: Collection[str], timeout_s: float) -> TimedQuestions:
        """Return the next status requests with their timeouts: to the configured servers if `asked`
        is empty, and otherwise to the known servers that are not in `asked`.
        """
        known = [*self._addresses.values(), *sorted(self._former - self._silent)]
        servers = known if asked else self.servers
        unasked = [server for server in dict.fromkeys(servers) if server not in asked]
        silent_timeout_s = min(timeout_s, SILENT_TIMEOUT_S)

        questions: TimedQuestions = []
        for server in unasked:
            question = Question(Status(0), server)
            wait_s = silent_timeout_s if server in self._silent else timeout_s
            questions.append((question, wait_s))
        return questions

    def members_of_ready(self, outcomes: Mapping[str, Value | ClientError]) -> set[str]:
        """The addresses of the members of each configured server that is ready in `outcomes`."""
        addresses: set[str] = set()
        for server in self.servers:
            answer = outcomes.get(server)
            if isinstance(answer, StatusAnswer) and answer.state == READY:
                addresses.update(member.address for member in answer.membership.members)
        return addresses

    def without_foreign(
        self, outcomes: Mapping[str, Value | ClientError], used: Cluster | None
    ) -> dict[str, Value | ClientError]:
        """Return `outcomes` with an error for each unlisted address of a member at which another
        cluster answers than that of the listed servers, or the one that the client has `used`.
        """
        ours = [*self._clusters.values(), used]
        checked = dict(outcomes)
        for address, outcome in outcomes.items():
            is_known = self.name_of(address) is not None or address in self._former
            is_members = is_known and address not in self.servers
            if is_members and isinstance(outcome, StatusAnswer):
                if is_foreign(outcome, ours):
                    checked[address] = _foreign_error(address)
        return checked

    def learn(
        self, outcomes: Mapping[str, Value | ClientError], used: Cluster | None = None
    ) -> None:
        """Process the results of status requests. `outcomes` includes those of earlier rounds of
        the same call, because the first ready answer among them decides where the members are.
        That answer must not be from another cluster than the one that the client has `used`.
        """
        for server, outcome in outcomes.items():
            if isinstance(outcome, StatusAnswer):
                self._silent.discard(server)
                self._learn_names(server, outcome)
            else:
                self._silent.add(server)

        ours = [used or self._followed]
        for outcome in outcomes.values():
            if not isinstance(outcome, StatusAnswer) or is_foreign(outcome, ours):
                continue

            if outcome.state == READY:
                # Configured servers come first. A later answer may be from a second cluster.
                self._followed = outcome.cluster
                self._follow_moved_members(outcome)
                break

    def expect_silence(self, server: str) -> None:
        """Record that a server was told to stop."""
        self._silent.add(server)

    def forget_clusters(self) -> None:
        """Accept any cluster again, because a new one has replaced the old one."""
        self._clusters.clear()
        self._followed = None

    def forget_silence(self) -> None:
        """Give each server the full timeout again."""
        self._silent.clear()

    def _learn_names(self, server: str, answer: StatusAnswer) -> None:
        self._addresses = {
            name: address for name, address in self._addresses.items() if address != server
        }

        members = answer.membership.members
        self._members = members or self._members
        if self._member_at(server) in (None, answer.name) and server not in self._former:
            self._addresses[answer.name] = server
        else:  # the member has moved, or DNS is outdated and will soon lead to another replica
            self._addresses.setdefault(answer.name, server)
        if server in self.servers:
            self._answered_as[server] = answer.name
            if answer.cluster is not None:
                self._clusters[server] = answer.cluster

        for member in members:
            known = self._addresses.get(member.name)
            if known in self.servers and known not in self._answered_as:
                del self._addresses[member.name]  # a match without this list may have been wrong

        if answer.leader.name:
            self._addresses.setdefault(answer.leader.name, self._as_given(answer.leader, members))
        for member in members:
            self._addresses.setdefault(member.name, self._as_given(member, members))

    def _follow_moved_members(self, answer: StatusAnswer) -> None:
        """Replace each member's unlisted address with the one in a ready replica's answer.

        Replicas that are no members keep their addresses, because they may form a second cluster.
        """
        members = answer.membership.members
        for member in members:
            if member.name == answer.leader.name:
                # A replica knows the leader's new address before its membership has it.
                current = self._as_given(answer.leader, members)
            else:
                current = self._as_given(member, members)

            known = self._addresses.get(member.name, current)
            if known != current and known not in self.servers:
                self._addresses[member.name] = current
                self._former.add(known)
                self._former.discard(current)

    def _as_given(self, member: Member | LeaderHint, members: Sequence[Member]) -> str:
        """Return the configured address that means this member, or else the member's own address.
        Otherwise a silent server would be reported twice.
        """
        if member.address not in self.servers:
            for server in self.servers:
                if is_same_replica(server, self._answered_as.get(server), member, members):
                    return server
        return member.address

    def name_of(self, server: str) -> str | None:
        """The name of the server at this address, or None."""
        return next((name for name, known in self._addresses.items() if known == server), None)

    def address_of(self, server: str) -> str | None:
        """The address of a server that is given by name or as `HOST:PORT`. For a name, it is a
        `ReplicaAddress`, or None if the name is unknown.

        Raises ConfigurationError if a text with a colon is not a valid `HOST:PORT`.
        """
        if isinstance(server, ReplicaAddress):
            return server
        if ":" in server:
            return parse_servers([server])[0]

        address = self._addresses.get(server)
        return None if address is None else ReplicaAddress(address, server)

    def require_address(self, server: str, *, is_change: bool) -> str:
        """Like `address_of`, but an unknown name raises an error. If no server has answered, the
        error is NotDone for a call that changes something (`is_change`), and NoAnswer for others.
        """
        address = self.address_of(server)
        if address is not None:
            return address
        if self._addresses:
            known = ", ".join(sorted(self._addresses))
            raise InvalidRequest(f"there is no server {server!r}. Known servers: {known}")

        text = (
            f"the address of {server!r} is not known, because no server answered (asked"
            f" {', '.join(self.servers)}); {SILENT_ADVICE}"
        )
        if is_change:
            raise NotDone(f"not done: {text}")
        raise NoAnswer(text, "silent")

    def report(self, outcomes: Mapping[str, Value | ClientError]) -> list[ServerReport]:
        """One report for each replica, ordered by name. Silent addresses that belong to no known
        replica are last.
        """
        # Two instances with one name are two processes, and the diagnosis must see both.
        by_instance: dict[object, ServerReport] = {}
        for server, answer in outcomes.items():
            if not isinstance(answer, StatusAnswer):
                continue
            instance = answer.name, answer.instance_id, answer.cluster
            if instance not in by_instance or server == self._addresses.get(answer.name):
                by_instance[instance] = ServerReport(server, answer.name, answer, None)

        reports = list(by_instance.values())
        listed = {report.server for report in reports}
        for server, outcome in outcomes.items():
            name = self.name_of(server)
            if not isinstance(outcome, StatusAnswer):
                if not self._is_further_address(server, outcomes):
                    reports.append(failure_report(server, name, outcome))
            elif server not in listed and name is not None:
                text = HINT_WRONG_REPLICA.format(address=server, other=outcome.name)
                reports.append(failure_report(server, name, text, Cause.NO_ANSWER))

        return sorted(reports, key=_by_name_with_unnamed_last)

    def _is_further_address(self, server: str, outcomes: Mapping[str, Value | ClientError]) -> bool:
        """Whether the silent address `server` belongs to a replica that is listed at another one:
        the replica has moved away from it, it is a form of that member's address, or both lead to
        the same IP address and port.
        """
        if self.name_of(server) is not None:
            return False
        if server in self._former or self._member_at(server) is not None:
            return True

        own_aliases = _aliases_in(outcomes[server])
        for other, outcome in outcomes.items():
            is_alias = other in own_aliases or server in _aliases_in(outcome)
            if is_alias and self.name_of(other) is not None:
                return True
        return False

    def _member_at(self, server: str) -> str | None:
        """The name of the member to which `server` should lead, whichever replica answers there."""
        members = self._members
        for member in members:
            if is_same_replica(server, None, member, members):
                return member.name
        return None


def address_of_sender(report: ServerReport) -> ReplicaAddress:
    """The address for further requests to the replica that answered in `report`."""
    name = report.answer.name if report.answer else None
    return ReplicaAddress(report.server, name)


def _by_name_with_unnamed_last(report: ServerReport) -> tuple[bool, tuple[str, int, str]]:
    return report.name is None, numbers_in_order(report.name or "")


def _foreign_error(address: str) -> NoAnswer:
    text = HINT_FOREIGN.format(address=address)
    return NoAnswer(text, Cause.OTHER_CLUSTER.value, finding=Finding.of(Cause.OTHER_CLUSTER, text))


def _aliases_in(outcome: Value | ClientError) -> frozenset[str]:
    return route_of(outcome).aliases if isinstance(outcome, NoAnswer) else frozenset()


def numbers_in_order(name: str) -> tuple[str, int, str]:
    """A sort key that orders ss-2 before ss-10."""
    stem = name.rstrip("0123456789")
    digits = name[len(stem) :]
    return stem, int(digits or "0"), digits
