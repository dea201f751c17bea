"""What is known about a cluster: answers, silence, the marker file, pods and local processes."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING, Final, NamedTuple

from raftudp.core.consensus.trace import Action
from raftudp.core.consensus.vocabulary import ServerId
from raftudp.diagnosis.backup_reports import BackupReport
from raftudp.diagnosis.causes import Cause
from raftudp.diagnosis.certificate_reports import CertificateReport, RefusedFile
from raftudp.diagnosis.commands import Site
from raftudp.diagnosis.figures import measurements_of
from raftudp.diagnosis.measurements import Measurements
from raftudp.diagnosis.places import NOWHERE, Places
from raftudp.diagnosis.reports import ServerReport
from raftudp.formats.wire.admin_messages import DiagnosisAnswer, HistoryAnswer
from raftudp.formats.wire.client_messages import StatusAnswer
from raftudp.formats.wire.replica_states import (
    LEADER,
    MEMORY,
    NOT_INITIALISED,
    QUORUM_LOST,
    TOTAL_LOSS,
    ReplicaState,
)
from raftudp.system.kubernetes.config_map_names import namespace_of
from raftudp.system.marker.content import MarkerContent, MarkerState
from raftudp.system.network.addresses import is_same_server

if TYPE_CHECKING:  # these imports would delay the first error of a client
    from raftudp.core.consensus.outputs import ServerStatus
    from raftudp.system.kubernetes.replica_pods import StuckPod

JUST_STARTED_S: Final = 30
"""Uptime below which a replica counts as just started. The leader may need this long to find a new
process: the DNS of Kubernetes caches addresses.
"""
UNHEARD_US: Final = 2_000_000
"""Time without a message after which a server counts as cut off, stopped or overloaded."""
JUST_HEARD_US: Final = 300_000
"""How recently a peer must have heard from a silent server for that server to count as running.

The value equals the shortest default wait for a status answer. So the server was running while the
client waited for it.
"""
STILL_HEARD_US: Final = 1_000_000
"""How long after a server's latest message to a peer no advice offers to give that server up. A
server without a leader sends four messages in that time.
"""
RECENT_REFUSAL_US: Final = 30_000_000


class LogPosition(NamedTuple):
    """The end of a server's log. A more recent log compares as greater."""

    epoch: int
    """The recovery epoch; 0 if the server is empty."""
    last_term: int
    last_index: int


class LocalProcesses(NamedTuple):
    """What `raftudp up` knows about the processes of its servers, which are given by name."""

    stopped: Sequence[str]
    has_disks: bool
    failures: Mapping[str, str] = {}
    """How each failed process ended, by the name of its server."""
    misconfigured: Sequence[str] = ()
    """The names of the servers that failed because of their settings, and so would fail again."""
    set_aside: Sequence[str] = ()
    """The paths of the folders into which replicas moved data that they no longer use."""
    paused: Sequence[str] = ()
    cut_off: Sequence[str] = ()
    intended_elections: int = 0
    """How many of the user's actions within `RECENT_US` cause an election, such as a kill of the
    leader.
    """
    recently_paused: Collection[str] = ()
    """The names of the servers that the user has paused or resumed within `RECENT_US`."""


class OwnState(NamedTuple):
    """What a replica knows about itself and its cluster without asking other servers."""

    state: ReplicaState
    status: ServerStatus
    site: Site
    marker: MarkerContent | None
    is_marker_known: bool
    marker_problem: str | None
    heard: Collection[str]
    """The names of the other servers from which a message arrived within `LEADER_MISSED_US`."""
    is_new: bool
    """Whether the replica has run too briefly to know which servers are silent."""
    has_waited: bool
    """Whether the replica has had no leader for longer than an election normally takes."""
    unused_marker: str | None = None
    """The path of a marker file that lies beside the key file but was not given to the replica.
    None if there is none.
    """
    disk_write_us: int = 0
    """Duration of the replica's latest disk write, or 0 if it has no disk."""
    is_new_pod: bool = False
    """Whether the replica runs on Kubernetes, and DNS may still give out its previous address."""
    has_disk: bool = False


@dataclass(frozen=True)
class Evidence:
    """The result of querying all servers once. All fields except `reports` are optional."""

    reports: Sequence[ServerReport]
    places: Places = NOWHERE
    diagnoses: Mapping[str, DiagnosisAnswer] = field(default_factory=dict)
    """Each server's answer to the diagnosis request, by the server's address. `histories` and
    `listening` use the same keys.
    """
    histories: Mapping[str, HistoryAnswer] = field(default_factory=dict)
    listening: Mapping[str, bool] = field(default_factory=dict)
    """Whether a process listens on the port of each server that did not answer, by address. A
    server is omitted if that is not known.
    """
    marker: MarkerContent | None = None
    marker_problem: str | None = None
    """Why the marker file can't be read. None if there was no error."""
    unused_marker: str | None = None
    """The path of a marker file that was found nearby but not used, if no marker was read."""
    used_cluster: bytes | None = None
    """The ID of the cluster that this client used before, or None if it has used none."""
    processes: LocalProcesses | None = None
    pods: Mapping[str, StuckPod] = field(default_factory=dict)
    without_pod: Sequence[str] = ()
    """The members that have no pod, because the StatefulSet was scaled down too far."""
    left: Sequence[str] = ()
    """The servers in the client's list that have left the cluster and have no pod. They are omitted
    from `reports`.
    """
    namesakes: Mapping[str, str] = field(default_factory=dict)
    """The name of each silent server under whose name another process answers, by the silent
    address. That may be the same machine, or its replacement. `reports` omits these addresses.
    """
    displaced: Sequence[str] = ()
    """The names of the servers that have no report, because another name answers at their address.
    """
    found_foreign: Sequence[str] = ()
    """The addresses at which the search for known servers has met another cluster."""
    is_extended: bool = False
    """Whether `reports` has servers that only the search for known servers has found."""
    declared_gone: Collection[str] = ()
    """Silent servers whose data the administrator has declared permanently lost."""
    has_waited: bool = False
    """Whether the caller has waited long enough for a normal election to end."""
    certificates: Sequence[CertificateReport] = ()
    """The gateways' certificates that have expired, or soon will."""
    refused_files: Sequence[RefusedFile] = ()
    """The gateways' reports on files that they can't use. Replicas report theirs in `diagnoses`."""
    backups: Sequence[BackupReport] = ()
    status_wait_us: int = JUST_HEARD_US
    """How long the client waited for the status of the servers that did not answer."""
    is_beside_up: bool = False
    """Whether the servers are run by a `raftudp up` in another terminal."""

    @cached_property
    def answers(self) -> dict[str, StatusAnswer]:
        """The status answers, by server name. If two processes answer under one name, the answer
        with the more recent log is used.
        """
        found: dict[str, StatusAnswer] = {}
        for report in self.reports:
            if answer := report.answer:
                earlier = found.get(answer.name, answer)
                found[answer.name] = max(earlier, answer, key=log_position)
        return found

    @cached_property
    def states(self) -> set[ReplicaState]:
        """The states that servers report."""
        return {answer.state for answer in self.answers.values()}

    @cached_property
    def joined(self) -> list[str]:
        """The servers that answer and are not empty."""
        return [name for name, answer in self.answers.items() if answer.cluster is not None]

    @cached_property
    def newest(self) -> list[StatusAnswer]:
        """The status answers of the servers with the most recent log.

        A learner that has not received a membership counts as having no log.
        """
        holding = [answer for answer in self.answers.values() if has_log(answer)]
        best = max(map(log_position, holding), default=None)
        return [answer for answer in holding if log_position(answer) == best]

    @cached_property
    def leader(self) -> StatusAnswer | None:
        """The status answer of the leader with the highest term in the latest recovery epoch, or
        None if no leader of that epoch answered.
        """
        latest = {answer.cluster for answer in self.newest}
        leaders = [a for a in self.answers.values() if a.role == LEADER and a.cluster in latest]
        return max(leaders, key=lambda answer: answer.term, default=None)

    @property
    def best_informed(self) -> StatusAnswer | None:
        """The status answer of the leader, or else of a server with the most recent log. None if no
        server with a log answered.
        """
        return self.leader or next(iter(self.newest), None)

    @property
    def is_open(self) -> bool:
        """Whether a leader says that it serves clients."""
        return self.leader is not None and self.leader.is_open

    @cached_property
    def heard_us(self) -> dict[str, int | None]:
        """Microseconds since the leader last heard each follower, by name; None if it never has."""
        if self.leader is None:
            return {}
        return {follower.name: follower.last_heard_us for follower in self.leader.followers}

    @cached_property
    def running_twice(self) -> dict[str, str]:
        """The address of each member whose name a second process also uses, by name.

        This is detected when another instance answers under the name at another address, and the
        real member leads, or the leader has heard from it since that instance started.
        """
        leader = self.leader
        if leader is None:
            return {}

        found: dict[str, str] = {}
        for server, _, answer, _ in self.reports:
            if answer is None:
                continue
            member = leader.membership.member(answer.name)
            if member is None or member.instance_id in (None, answer.instance_id):
                continue

            heard_us = 0 if member.name == leader.name else self.heard_us.get(member.name)
            is_heard_since_start = heard_us is not None and heard_us < answer.uptime_s * 1e6
            if member.address != server and is_heard_since_start:
                found[member.name] = member.address
        return found

    @cached_property
    def former_members(self) -> dict[str, str]:
        """The name of each server that has missed its removal or replacement, by address."""
        leader = self.leader
        if leader is None or not leader.is_open:
            return {}

        former = {
            server: answer
            for server, _, answer, _ in self.reports
            if answer is not None and _is_former_member(server, answer, leader)
        }
        # After a recovery, the empty servers are no members either, but they are needed.
        if not any(map(has_log, former.values())):
            return {}
        return {server: answer.name for server, answer in former.items()}

    @cached_property
    def members(self) -> dict[str, str]:
        """The address of each member by name, according to the most recent log."""
        if not self.newest:
            return {}
        return {member.name: member.address for member in self.newest[0].membership.members}

    @cached_property
    def possible_members(self) -> set[str]:
        """The names that the marker file, or any replica that answers, calls a member."""
        names = {name for name, _ in self.marker.servers} if self.marker else set()
        for report in self.reports:
            if answer := report.answer:
                names.update(member.name for member in answer.membership.members)
        return names

    @cached_property
    def names(self) -> dict[str, str]:
        """The name of each server that was asked, by address; the address if none is known."""
        known = {address: name for name, address in self.places.known_in_pod or ()}
        known |= {address: name for name, address in self.members.items()}
        known |= {r.server: r.name for r in self.reports if r.name and r.name != r.server}
        return {report.server: known.get(report.server, report.server) for report in self.reports}

    @cached_property
    def addresses(self) -> dict[str, str]:
        """The addresses of all servers that were asked or are members, by name."""
        asked = {name: address for address, name in self.names.items()}
        asked |= {r.name: r.server for r in self.reports if r.name and r.name != r.server}
        answered = {report.answer.name: report.server for report in self.reports if report.answer}
        unasked = {name: address for name, address in self.members.items() if name not in asked}
        known = asked | answered | unasked

        # A recovery would discard the data of a namesake, which only its address can identify.
        # After a total loss it does not count, so that a site can be restored at new addresses.
        namesakes = self.namesakes if self.newest else ()
        further = [*namesakes, *self.displaced]
        return known | {name: name for name in further if name not in known}

    @cached_property
    def foreign(self) -> list[str]:
        """The unlisted addresses at which another cluster answers. They count as silent."""
        reported = [report.server for report in self.reports if report.cause == Cause.OTHER_CLUSTER]
        return list(dict.fromkeys([*reported, *self.found_foreign]))

    @cached_property
    def site(self) -> Site:
        """The servers and file paths that advised commands need to reach this cluster. Servers
        whose names are unknown are omitted, and so are those whose address another name or another
        cluster has taken.
        """
        owners: dict[str, str | None] = dict.fromkeys(self.foreign)
        for name in (*self.answers, *self.addresses):
            owners.setdefault(self.addresses[name], name)

        servers = []
        for name, address in self.addresses.items():
            is_name_known = name != address
            if is_name_known and owners[address] == name:
                servers.append((name, address))
        return Site(servers, self.places.with_pod_among(self._usable_pods()))

    def _usable_pods(self) -> Collection[str]:
        """Return the servers in whose pods advised commands can run."""
        if self.is_open:
            return self.answers

        # A pod keeps the list of servers with which it started, which may lack a surviving replica
        # that was added later. An empty replica has a new pod, and a pod lists all earlier ones.
        empty = [name for name in self.answers if name not in self.joined]
        last_with_data = [answer.name for answer in self.newest[-1:]]
        return (empty + last_with_data) or self.answers

    @cached_property
    def silent(self) -> list[str]:
        """The names of the servers that did not answer, including members that were not asked."""
        return [name for name in self.addresses if name not in self.answers]

    @cached_property
    def unreached(self) -> dict[str, list[str]]:
        """The servers that don't answer this client, although other servers have just heard them.

        Maps the name of each such server to the names of the servers that heard it.
        """
        found: dict[str, list[str]] = {}
        within_us = min(JUST_HEARD_US, self.status_wait_us)
        for address, told in self.diagnoses.items():
            for name, ago_us in told.heard:
                if name in self.silent and ago_us < within_us and self.processes is None:
                    found.setdefault(name, []).append(self.names[address])
        return found

    @cached_property
    def silent_leader(self) -> str | None:
        """The name of the most recent leader that the servers report, if that leader did not answer
        this client; otherwise None.
        """
        latest = {answer.cluster for answer in self.newest}
        led = [a for a in self.answers.values() if a.leader.name and a.cluster in latest]
        if not led:
            return None

        most_recent = max(led, key=lambda answer: answer.term)
        name = most_recent.leader.name
        return name if name in self.silent else None

    @cached_property
    def gone(self) -> set[str]:
        """The names of the servers that were declared gone, or were stopped and have no disk."""
        here = self.processes
        stopped_without_disks = here.stopped if here and not here.has_disks else ()
        return {*self.declared_gone, *stopped_without_disks}

    @cached_property
    def may_have_data(self) -> list[str]:
        """The silent servers that are not known to have lost their data."""
        return [name for name in self.silent if name not in self.gone]

    @property
    def earlier_cluster(self) -> bytes | None:
        """The ID of the cluster that existed before, or None if none is known.

        The ID comes from the marker file, where an unfinished creation does not count. Without a
        marker file, it is that of the cluster that this client used.
        """
        if self.marker is None:
            return self.used_cluster
        if self.marker.state is MarkerState.CREATING:
            return None
        return self.marker.cluster.cluster_id

    @property
    def is_on_kubernetes(self) -> bool:
        return namespace_of(self.places.marker) is not None

    def heard_within(self, time_us: int) -> set[str]:
        """Return the names of the servers that any other server has heard in the last `time_us`."""
        heard = (each for told in self.diagnoses.values() for each in told.heard)
        return {name for name, ago_us in heard if ago_us <= time_us}

    @property
    def is_new_cluster(self) -> bool:
        """Whether nothing suggests that a cluster was created."""
        if not self.all_report(NOT_INITIALISED):
            return False
        return not (self.earlier_cluster or self.marker_problem or self.unused_marker)

    @property
    def without_disks(self) -> list[str]:
        """The names of the servers that answer and have no data directory."""
        return [name for name, answer in self.answers.items() if answer.durability == MEMORY]

    def all_report(self, state: ReplicaState) -> bool:
        """Whether servers answer, and all of them report this state."""
        return self.states == {state}

    def is_heard(self, name: str) -> bool:
        """Whether the server has answered the leader recently."""
        heard_us = self.heard_us.get(name)
        return heard_us is not None and heard_us <= UNHEARD_US

    def still_heard(self, silent: Iterable[str]) -> list[str]:
        """Return the `silent` servers that another server hears, and that therefore run."""
        heard = self.heard_within(STILL_HEARD_US) if self.processes is None else ()
        return [name for name in silent if name in heard]

    def runs(self, name: str) -> bool | None:
        """Whether a silent server has a process. None if that is not known."""
        if self.processes is not None:
            return name not in self.processes.stopped
        if self.addresses[name] in self.foreign:
            return None  # the process at its address is another one

        # A firewall that rejects datagrams looks like a port without a process.
        return name in self.unreached or self.listening.get(self.addresses[name])

    @cached_property
    def measurements(self) -> dict[str, Measurements]:
        """What each server has measured, by its address."""
        return {address: measurements_of(told) for address, told in self.diagnoses.items()}

    def measured[T](self, select: Callable[[Measurements], T | None]) -> dict[str, T]:
        """Return the measurement that `select` chooses, by the name of each server that has it."""
        by_name = {}
        for address, measurements in self.measurements.items():
            value = select(measurements)
            if value is not None:
                by_name[self.names[address]] = value
        return by_name

    @cached_property
    def of_leader(self) -> Measurements:
        """What the leader has measured. That is nothing if no leader has sent its diagnosis."""
        for server, _, answer, _ in self.reports:
            if answer is not None and answer is self.leader and server in self.measurements:
                return self.measurements[server]
        return Measurements()

    @property
    def followers_behind(self) -> list[str]:
        """The names of the followers that the leader reports as lagging."""
        return self._followers_at(self.of_leader.followers.behind)

    @property
    def lossy_followers(self) -> list[str]:
        """The names of the followers whose paths the leader reports as lossy."""
        return self._followers_at(self.of_leader.followers.lossy)

    def _followers_at(self, positions: Collection[int]) -> list[str]:
        followers = self.leader.followers if self.leader else ()
        return [one.name for position, one in enumerate(followers) if position in positions]

    def is_cut_off(self, address: str) -> bool:
        """Whether the server at `address` once received messages from other servers, but has
        received none within `UNHEARD_US`.
        """
        heard = self.diagnoses[address].heard if address in self.diagnoses else ()
        ages_us = [ago_us for name, ago_us in heard if name != self.names[address]]
        return min(ages_us, default=0) > UNHEARD_US

    def refused_votes(self, address: str) -> list[str]:
        """Describe each vote that the server at `address` recently refused, with the reason."""
        events = self.histories[address].events if address in self.histories else ()
        return [
            f"refused to vote for {event.other} {event.ago_us / 1e6:.0f} s ago: {event.detail}"
            for event in events
            if event.action == Action.REFUSE_VOTE and event.ago_us < RECENT_REFUSAL_US
        ]


def _is_former_member(address: str, answer: StatusAnswer, leader: StatusAnswer) -> bool:
    identity = ServerId(answer.name, answer.instance_id)
    if answer.leader.name or answer.is_dismissed or leader.membership.is_filled_by(identity):
        return False

    member = leader.membership.member(answer.name)
    if member is not None and is_same_server(member.address, address):
        return False  # the leader will refill it
    reports_loss = answer.state in (QUORUM_LOST, TOTAL_LOSS)
    return reports_loss or answer.membership.is_filled_by(identity)


def has_log(answer: StatusAnswer) -> bool:
    """Whether a server has data from which a cluster can continue."""
    return answer.cluster is not None and bool(answer.membership.members)


def log_position(answer: StatusAnswer) -> LogPosition:
    """Return where a server's log ends."""
    epoch = 0 if answer.cluster is None else answer.cluster.epoch
    return LogPosition(epoch, answer.last_log_term, answer.last_log_index)


def log_end(answer: StatusAnswer) -> str:
    """Describe the end of a server's log, as in "up to term 3, index 17"."""
    return f"up to term {answer.last_log_term}, index {answer.last_log_index}"
