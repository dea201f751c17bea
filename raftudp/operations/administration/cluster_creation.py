"""Creates a cluster out of empty servers, once.

See raftudp/operations/administration/README.md#creating-a-cluster.

Safety depends on the order of the steps. The marker file, which records that the cluster was
created, gets the state `founding` before any replica is asked to join. It gets the state `founded`
only after the first membership is committed. Then the cluster is opened to clients.

If a run ends between two steps, the next run continues from the marker file. If all data is lost,
an administrator can replace the cluster by a new one.
"""

from collections.abc import Callable, Collection, Sequence
from typing import Final, NamedTuple

from raftudp.client.calls import status_answers
from raftudp.client.same_replica import ReplicaAddress
from raftudp.common.sentences import Names, listed
from raftudp.core.consensus.vocabulary import FIRST_EPOCH, Cluster, Member, Membership
from raftudp.diagnosis import advice
from raftudp.diagnosis.cluster_rules.silent_servers import changed_addresses
from raftudp.diagnosis.commands import Site
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.failed_request import with_errors
from raftudp.diagnosis.finding import for_prompt
from raftudp.diagnosis.places import Prompt
from raftudp.diagnosis.plan_rules import (
    has_moved,
    nothing_to_replace,
    objection_to_init,
    objection_to_init_after_loss,
)
from raftudp.diagnosis.voters import SAFE_MEMBERS
from raftudp.errors import ClientError, FoundingError
from raftudp.formats.wire.client_messages import StatusAnswer
from raftudp.formats.wire.replica_states import DISK
from raftudp.limits import IDENTIFIER_BYTES
from raftudp.operations.administration.administrative_command import (
    ASK_TIMEOUT_S,
    DEFAULT_SETTINGS,
    AdministrativeCommand,
    CommandSettings,
    Confirm,
    Replicas,
)
from raftudp.system.marker.content import Marker, MarkerContent, MarkerState

FIRST_MEMBERSHIP_COMMITTED_INDEX: Final = 2
"""The lowest commit index that proves that a new cluster's first membership is committed. That
membership is log entry 1, and a leader commits it together with the first entry of its own term.
"""
UNHEARD_WAIT_S: Final = 40.0
"""The longest wait until the leader of a new cluster has heard from all running members. Many DNS
caches remember for 30 s that the name of a new pod did not exist.
"""
CLIENTS_CONTINUE: Final = (
    "Running clients will use the new cluster at once. If they must wait for a backup, use"
    " `raftudp restore --after-total-loss` instead of `init`."
)
OTHER_CLIENTS: Final = (
    "If a client reports a cluster ID mismatch, restart it: it made no request while the data was"
    " lost, so it does not know of the loss."
)


class CreatedCluster(NamedTuple):
    """The result of `create_cluster`: the cluster that was created, or that existed already."""

    cluster: Cluster
    is_new: bool
    """True if this run created the cluster, False if an earlier run did."""
    notices: tuple[str, ...]
    """Warnings and advice to show to the user, such as the risks of a cluster with few servers."""

    @property
    def text(self) -> str:
        """The result in one line."""
        was = "was created" if self.is_new else "exists already"
        return f"cluster {self.cluster.cluster_id.hex()} {was}"


def create_cluster(
    expected: Sequence[tuple[str, str]],
    marker: Marker,
    replicas: Replicas,
    settings: CommandSettings = DEFAULT_SETTINGS,
    *,
    before_creation: Callable[[], object] = tuple,
) -> CreatedCluster:
    """Create a cluster of the `expected` servers, (name, `host:port`) each, or finish its creation.

    It is safe to run this again, or twice at the same time. Raises FoundingError, whose text says
    what to do. `before_creation` is called when all servers answer, and can refuse with an error.
    """
    creation = _Creation(expected, marker, replicas, settings)
    return creation.continue_from(marker.read() or creation.begin(before_creation))


def replace_lost_cluster(
    expected: Sequence[tuple[str, str]],
    marker: Marker,
    replicas: Replicas,
    settings: CommandSettings = DEFAULT_SETTINGS,
    *,
    lost: bytes,
    gone: Collection[str] = (),
    confirm: Confirm,
    stays_empty: bool = True,
    before_creation: Callable[[], object] = tuple,
) -> CreatedCluster:
    """Like `create_cluster`, but replace the cluster with the ID `lost`, whose data is lost on all
    servers. All `expected` servers must answer and be empty.

    `gone` names the members in the marker file that are not in `expected`, and whose data the
    administrator declares permanently lost. `confirm` is called before anything is changed.
    `stays_empty` is False if a restore follows at once.
    """
    creation = _Creation(expected, marker, replicas, settings, gone=gone)
    content = creation.replace_lost(lost, confirm, before_creation, stays_empty=stays_empty)
    return creation.continue_from(content)


class _MemberProgress(NamedTuple):
    """The members of a cluster that is being created, by their progress."""

    joined: list[str]
    """The names of the members that report that they belong to the new cluster."""
    waiting: list[Member]
    """The members that have not joined yet, but still can: they are empty, and have the instance ID
    that the marker file records.
    """
    gone: list[str]
    """The names of the members that have restarted empty, and so no longer have the instance ID
    that the marker file records.
    """
    silent: list[str]
    evidence: Evidence
    is_committed: bool

    @property
    def unheard(self) -> list[str]:
        """The names of the running members that have never answered the leader."""
        leader = self.evidence.leader
        if leader is None:
            return []
        return [
            one.name
            for one in leader.followers
            if one.last_heard_us is None and one.name not in (*self.gone, *self.silent)
        ]

    @property
    def text(self) -> str:
        parts = [
            ("joined", self.joined),
            ("joining", [member.name for member in self.waiting]),
            ("restarted empty", self.gone),
            ("no answer", self.silent),
        ]
        return "; ".join(f"{what}: {', '.join(names)}" for what, names in parts if names)


class _Creation(AdministrativeCommand):
    """One run of the creation of a cluster."""

    _error = FoundingError
    _stays_empty = True
    """Whether the new cluster stays empty. False if a restore follows at once."""
    _replaces_lost = False
    """Whether the new cluster replaces one whose data is lost."""
    _is_durable = False
    """Whether all servers that answered the latest round of status requests keep their data on
    disk. False if none answered.
    """

    def continue_from(self, content: MarkerContent) -> CreatedCluster:
        """Continue from what the marker file says until the cluster is open to clients."""
        if content.state is not MarkerState.CREATING:
            return self._reopen(content)

        progress = self._join_members(content)
        self._wait_until_heard(content, progress)
        self._mark_created(content)
        self._say("the cluster is created; opening it to clients")
        self._open(content.cluster, "created")

        notices = self._risks()
        if self._replaces_lost:
            notices += (OTHER_CLIENTS,)
            if self._stays_empty:
                notices += (str(advice.REPLACED.found(self._site)),)
        return CreatedCluster(content.cluster, is_new=True, notices=notices)

    def _ask(
        self, servers: Sequence[tuple[str, str]], timeout_s: float = ASK_TIMEOUT_S
    ) -> dict[str, StatusAnswer]:
        answers = super()._ask(servers, timeout_s)
        have_disks = all(answer.durability == DISK for answer in answers.values())
        self._is_durable = bool(answers) and have_disks
        return answers

    # -- a new cluster ----------------------------------------------------------------------------

    def begin(self, before_creation: Callable[[], object]) -> MarkerContent:
        """Wait for all expected servers, then create the marker file."""
        answers = self._wait_for_all()
        if any(answer.cluster is not None for answer in answers.values()):
            return self._marker.read() or self._write_lost_marker(answers)

        evidence = self._evidence(answers, None)
        if objection := objection_to_init(evidence, self._site, in_memory=self._settings.in_memory):
            if (earlier := self._marker.read()) is None:
                raise FoundingError(str(objection))
            return earlier

        before_creation()
        content = self._new_content(answers)
        if self._marker.create(content):
            self._say(f"creating the cluster {content.cluster.cluster_id.hex()}")
            return content
        return self._earlier()

    def _write_lost_marker(self, answers: dict[str, StatusAnswer]) -> MarkerContent:
        """Recreate the missing marker file of an existing cluster, and return its content.

        This waits until all members answer and agree, because then no other member can belong to a
        later recovery epoch.
        """
        name, cluster = next((name, one.cluster) for name, one in answers.items() if one.cluster)
        while (content := self._agreed_by_members(answers)) is None:
            self._say("the marker file is missing; waiting until all members of the cluster agree")
            if not self._pause():
                raise self._refusal(advice.MARKER_LOST, name=name, cluster_id=cluster.cluster_id)
            answers = self._ask(self._expected)

        if not self._marker.create(content):
            return self._earlier()
        self._say(f"the marker file was missing, and is written again: {self._marker}")
        return content

    def _agreed_by_members(self, answers: dict[str, StatusAnswer]) -> MarkerContent | None:
        """Build the marker file's content from the members' answers. Returns None unless all
        members answer and agree, and the cluster is open to clients.
        """
        best = self._evidence(answers, None).newest
        if not best or best[0].cluster is None:
            return None

        cluster = best[0].cluster
        members = best[0].membership.members

        # `_ask` would blame the user's list if another name answers at a member's address.
        addresses = [member.address for member in members]
        outcomes = self._replicas.ask_status(addresses, timeout=ASK_TIMEOUT_S)
        asked = answers | {answer.name: answer for answer in status_answers(outcomes).values()}
        told = [asked[member.name] for member in members if member.name in asked]
        instances = {answer.name: answer.instance_id for answer in told}

        holding = [answer for answer in asked.values() if answer.cluster is not None]
        agree = all(a.cluster == cluster and a.membership.members == members for a in holding)
        is_open = any(answer.is_open for answer in told)
        member_instances = {member.name: member.instance_id for member in members}
        if not agree or not is_open or instances != member_instances:
            return None

        state = MarkerState.CREATED if cluster.epoch == 1 else MarkerState.RECOVERED
        recorded = tuple(member._replace(vacated=None) for member in members)
        return MarkerContent(state, cluster, Membership(recorded))

    def _new_content(
        self, answers: dict[str, StatusAnswer], epoch: int = FIRST_EPOCH
    ) -> MarkerContent:
        members = tuple(
            Member(name, address, answers[name].instance_id) for name, address in self._expected
        )
        fresh = self._settings.random_bytes
        cluster = Cluster(fresh(IDENTIFIER_BYTES), epoch, fresh(IDENTIFIER_BYTES))
        return MarkerContent(MarkerState.CREATING, cluster, Membership(members))

    def _earlier(self) -> MarkerContent:
        """Read the marker file that a concurrent run has written first. Fails if the file is
        gone.
        """
        earlier = self._marker.read()
        if earlier is None:
            raise self._refusal(advice.INIT_MARKER_CHANGED, how="removed")
        self._say("another run has begun to create the cluster; continuing with that cluster")
        return earlier

    def _wait_for_all(self, lost: MarkerContent | None = None) -> dict[str, StatusAnswer]:
        """Wait until all expected servers answer, and return their status by name.

        `lost` is the marker content of the cluster that is being replaced. Without it, the wait
        also ends as soon as one server reports that it belongs to a cluster.
        """
        while True:
            answers = self._ask(self._expected)
            silent = ", ".join(name for name, _ in self._expected if name not in answers)
            exists = any(answer.cluster is not None for answer in answers.values())
            if not silent or (exists and lost is None):
                return answers

            self._say(f"waiting for {silent}")
            if not self._pause():
                if lost is not None and answers:
                    evidence = self._evidence(answers, lost)
                    self._check(objection_to_init_after_loss(evidence, self._site))
                if unsent := with_errors(self._send_errors):
                    raise self._refusal(advice.INIT_CANT_SEND, unsent=unsent)
                unresolved = f" (can't resolve {self._unresolved})" if self._unresolved else ""
                raise self._refusal(advice.INIT_SILENT, names=silent, unresolved=unresolved)

    # -- after a total loss -----------------------------------------------------------------------

    def replace_lost(
        self,
        lost: bytes,
        confirm: Confirm,
        before_creation: Callable[[], object],
        *,
        stays_empty: bool,
    ) -> MarkerContent:
        """Record a new cluster in the marker file in place of the cluster with the ID `lost`, and
        return the file's content. All servers must be empty, and the administrator must confirm.
        """
        self._stays_empty = stays_empty
        content = self._marker.read()
        if content is None:
            evidence = self._listed(self._ask(self._expected), None)
            raise FoundingError(str(nothing_to_replace(evidence, self._site)))

        if content.cluster.cluster_id != lost:
            if content.state is MarkerState.CREATING:
                self._say("a new cluster is being created already; continuing with that cluster")
                return content
            raise FoundingError(
                f"Cluster ID mismatch: the marker file {self._marker} belongs to the cluster"
                f" {content.cluster.cluster_id.hex()}, not to {lost.hex()}. Nothing was changed."
                " Check the ID and the marker file."
            )

        both = [name for name, _ in self._expected if name in self._gone]
        if both:
            raise FoundingError(
                f"Nothing was changed: {listed(both)} can't be in both --servers and --gone. Leave"
                " out one of them."
            )

        _, evidence = self._require_all_empty(content)
        before_creation()
        confirm(lost, self._confirmation_lines(content, evidence))

        # In a later recovery epoch than the first, revisions begin above those of the lost cluster.
        epoch = content.cluster.epoch
        if content.state is not MarkerState.CREATING:
            epoch += 1
        answers, _ = self._require_all_empty(content)
        fresh = self._new_content(answers, epoch)

        if not self._marker.replace(content, fresh):
            return self._earlier()
        self._say(f"creating the cluster {fresh.cluster.cluster_id.hex()}")
        self._replaces_lost = True
        return fresh

    def _require_all_empty(
        self, content: MarkerContent
    ) -> tuple[dict[str, StatusAnswer], Evidence]:
        """Refuse unless all expected servers are empty, and no known server may have data. Returns
        the answers of the former, and the evidence about all.
        """
        answers = self._wait_for_all(content)
        evidence = self._evidence_of_known(answers, content)
        self._replace_stuck(evidence.silent)
        self._check(objection_to_init_after_loss(evidence, self._site))
        return answers, evidence

    def _confirmation_lines(self, content: MarkerContent, evidence: Evidence) -> list[str]:
        names = Names(name for name, _ in self._expected)
        lost = f"The data of the cluster {content.cluster.cluster_id.hex()} is lost"
        lines = [
            f"{lost}: {names} {names:is|are} empty.",
            f"A new, empty cluster of {names} will replace it in the marker file {self._marker}.",
        ]
        if self._places.prompt is Prompt.SHELL_OF_UP:  # `up` knows and runs all servers
            return lines

        note = advice.other_directory_note(self._places).strip()
        last = (
            "First start every other server that may still have data, also those that joined later."
            " Otherwise that data is lost too."
        )

        lines += map(str, changed_addresses(evidence))
        if self._is_durable:
            lines.append(advice.SAVE_SET_ASIDE.text)
        if self._stays_empty:
            lines.append(CLIENTS_CONTINUE)
        if note:
            lines.insert(0, note)
        return [*lines, last]

    # -- the first membership ---------------------------------------------------------------------

    def _join_members(self, content: MarkerContent) -> _MemberProgress:
        """Ask every member to join, until the first membership is committed."""
        members = [(member.name, member.address) for member in content.membership.members]
        if set(members) != set(self._expected):
            raise self._refusal(advice.INIT_OTHER_SERVERS, site=Site(members, self._places))

        while True:
            view = self._progress_of_members(content)
            if view.is_committed:
                return view

            self._check(objection_to_init(view.evidence, self._site))
            if view.joined or not (view.gone or view.silent):
                for member in view.waiting:
                    self._tell(content, member)

            self._say(view.text)
            if not self._pause():
                cluster_id = content.cluster.cluster_id
                raise self._refusal(advice.INIT_TIMEOUT, cluster_id=cluster_id, progress=view.text)

    def _wait_until_heard(self, content: MarkerContent, view: _MemberProgress) -> None:
        """Give the leader time to learn the versions of all running members. Otherwise the cluster
        would begin at the lowest feature level. A third of the timeout is left for the opening.
        """
        clock = self._settings.clock
        began_s = clock()
        remaining_s = self._deadline_s - clock()
        end_s = began_s + min(UNHEARD_WAIT_S, remaining_s * 2 / 3)

        while view.unheard and clock() < end_s and self._pause():
            latest = self._progress_of_members(content)
            if latest.evidence.leader is not None:  # only a leader knows whom it has heard
                view = latest
            if view.unheard:
                self._say(f"waiting until the leader reaches {listed(view.unheard)}")

    def _progress_of_members(self, content: MarkerContent) -> _MemberProgress:
        members = content.membership.members
        answers = self._ask([(member.name, member.address) for member in members])
        evidence = self._evidence(answers, content)
        view = _MemberProgress(
            joined=[], waiting=[], gone=[], silent=[], evidence=evidence, is_committed=False
        )
        is_committed = False

        for member in members:
            answer = answers.get(member.name)
            if answer is None:
                view.silent.append(member.name)
            elif answer.cluster == content.cluster:
                view.joined.append(member.name)
                is_committed |= answer.commit_index >= FIRST_MEMBERSHIP_COMMITTED_INDEX
            elif answer.cluster is not None:
                theirs = answer.cluster.cluster_id.hex()
                raise self._refusal(advice.INIT_OTHER_CLUSTER, member=member, theirs=theirs)
            elif answer.instance_id == member.instance_id:
                view.waiting.append(member)
            else:
                view.gone.append(member.name)
        return view._replace(is_committed=is_committed)

    def _tell(self, content: MarkerContent, member: Member) -> None:
        address = ReplicaAddress(member.address, member.name)
        try:
            self._replicas.create_cluster(
                address, content.cluster, content.membership, timeout=ASK_TIMEOUT_S
            )
        except ClientError as error:
            self._say(f"{member.name} has not joined yet: {error}")

    # -- the end ----------------------------------------------------------------------------------

    def _mark_created(self, content: MarkerContent) -> None:
        """Write into the marker file that the first membership is committed."""
        if not self._write_state(content, MarkerState.CREATED):
            raise self._refusal(advice.INIT_MARKER_CHANGED, how="changed by somebody else")

    def _reopen(self, content: MarkerContent) -> CreatedCluster:
        """Open the cluster of the marker file to clients."""
        # The cluster existed before: never create it again, whatever has happened to it.
        answers = self._ask(self._expected)
        evidence = self._evidence(answers, content)
        if not evidence.joined and not evidence.silent:
            known = self._evidence_of_known(answers, content)
            if moved := has_moved(known, self._site):
                raise FoundingError(str(moved))
            if known.foreign:  # otherwise the advice would list the other cluster's address
                evidence = known

        self._check(objection_to_init(evidence, self._site))
        assert content.state is not MarkerState.RECOVERING, "only `recover` finishes a recovery"
        error = self._open_again(content.cluster)
        notices = () if error is None else (self._why_closed(evidence, error),)
        return CreatedCluster(content.cluster, is_new=False, notices=notices)

    def _why_closed(self, evidence: Evidence, error: ClientError) -> str:
        """Why the cluster does not work now, and what to do."""
        why = str(error) if error.finding is None else for_prompt(error.finding, self._places)
        if not evidence.joined and evidence.answers:
            empty = Names(evidence.answers)
            if found := objection_to_init_after_loss(evidence, self._site):
                why = str(found._replace(problem=f"{empty} {empty:is|are} empty."))
        return f"The cluster exists, but does not work now. {why}"

    def _risks(self) -> tuple[str, ...]:
        """Return a warning if the cluster keeps its data in memory and has too few servers to
        tolerate a restart; otherwise an empty tuple.
        """
        count = len(self._expected)
        if count >= SAFE_MEMBERS or self._is_durable:
            return ()
        if count == 1:
            result = "With one server and no disk, all data is lost when it restarts."
        else:
            result = f"With {count} servers and no disk, the cluster stops if one of them restarts."
        return (f"{result} {SAFE_MEMBERS} servers or more tolerate a failure.",)
