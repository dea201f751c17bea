"""Recovers a cluster that has lost its quorum: it continues with the data of one surviving server,
in a new recovery epoch.

See raftudp/operations/administration/README.md#recovery.

1. The marker file changes to *recovering* by compare-and-set, before the surviving server is asked
   to start the new epoch. So only one of two concurrent recoveries succeeds.
2. The file changes to *recovered* only after that server has started the epoch. Until then, other
   copies of the data must be kept. The server raises the feature level, if necessary, as it starts
   the epoch, so no command can open the cluster at too low a level.
3. The cluster is opened to clients.

If a run ends between two steps, the next run continues from the marker file. If the surviving
server is lost too, another recovery with a higher epoch replaces this one.
"""

from collections.abc import Collection, Sequence
from typing import Final, NamedTuple

from raftudp.client.same_replica import ReplicaAddress
from raftudp.client.session.refusals import UnsafeRecovery
from raftudp.common.sentences import Names
from raftudp.core.consensus.vocabulary import Cluster, Member, Membership
from raftudp.diagnosis import advice
from raftudp.diagnosis.cluster_rules.silent_servers import about_namesakes, plainly_silent
from raftudp.diagnosis.evidence import Evidence, log_end
from raftudp.diagnosis.places import Prompt
from raftudp.diagnosis.plan_rules import objection_to_finishing_recovery, objection_to_recovery
from raftudp.diagnosis.scaled_down import with_missing_pods
from raftudp.diagnosis.voters import Voters
from raftudp.errors import ClientError, RecoveryError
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

SURVEY_TIMEOUT_S: Final = 2.0
"""The timeout for asking all servers for their status before a recovery. It is longer than
`ASK_TIMEOUT_S`, because a server that does not answer in time is treated as unreachable.
"""


class Recovered(NamedTuple):
    """The result of `recover`: the cluster in its new recovery epoch."""

    cluster: Cluster
    survivor: str
    is_new: bool
    """True if this run recovered the cluster, False if an earlier run did."""
    notices: tuple[str, ...]
    """Warnings and advice to show to the user, about the servers that did not answer."""

    @property
    def text(self) -> str:
        """The result in one line."""
        cluster_id, epoch, _ = self.cluster
        was = "was recovered" if self.is_new else "was already recovered"
        return f"cluster {cluster_id.hex()} {was} from {self.survivor}, in recovery epoch {epoch}"


def recover(
    expected: Sequence[tuple[str, str]],
    marker: Marker,
    replicas: Replicas,
    settings: CommandSettings = DEFAULT_SETTINGS,
    *,
    survivor: str,
    gone: Collection[str] = (),
    confirm: Confirm,
) -> Recovered:
    """Continue the cluster with the data of `survivor`, in a new recovery epoch, or finish such a
    recovery.

    `expected` has the name and `host:port` of every server. `gone` names the servers that do not
    answer and whose data the administrator declares permanently lost. That declaration is needed
    for each known server (see `known_servers`), because it may still have its data. `confirm` is
    called before anything is changed.

    It is safe to run this again, or twice at the same time. Raises RecoveryError, whose text says
    what to do, and FoundingError if the marker file can't be used.
    """
    return _Recovery(expected, marker, replicas, settings, gone).run(survivor, confirm)


class _Recovery(AdministrativeCommand):
    """One run of `recover`."""

    _error = RecoveryError
    _surveyed: Evidence
    """The result of the latest survey."""

    def run(self, survivor: str, confirm: Confirm) -> Recovered:
        """Start, resume or finish the recovery from `survivor`, depending on the marker file."""
        self._survivor = survivor
        seen = self._marker.read()
        if seen is None:
            raise self._refusal(advice.MARKER_MISSING)
        if seen.state is MarkerState.CREATING:
            site = self._site._replace(servers=seen.servers)  # `init` accepts no other list
            raise self._refusal(advice.NEVER_OPEN, site=site, cluster_id=seen.cluster.cluster_id)
        if not self._is_resumed(seen):
            self._check_survivor()

        evidence = self._survey(seen)
        if seen.state is MarkerState.RECOVERING and self._is_under_way(seen, evidence):
            confirm(seen.cluster.cluster_id, self._resume_lines(seen, evidence))
            if not self._is_under_way(seen, self._survey(seen)):  # confirming can take long
                raise self._refusal(advice.OTHERS_CAME_BACK)
            return self._finish(seen)
        if seen.state is MarkerState.RECOVERED and self._is_finished(seen, evidence):
            return self._open_recovered(seen, evidence)

        self._check_survivor()
        member = self._surviving_member(evidence)
        confirm(seen.cluster.cluster_id, self._confirmation_lines(seen, evidence))
        return self._finish(self._mark_recovering(seen, member))

    def _is_resumed(self, seen: MarkerContent) -> bool:
        """Whether the marker file records a recovery from the chosen surviving server. That server
        may have left the cluster since then, and so may be missing from the list of servers.
        """
        is_recovery = seen.state in (MarkerState.RECOVERING, MarkerState.RECOVERED)
        return is_recovery and seen.survivor.name == self._survivor

    def _check_survivor(self) -> None:
        names = [name for name, _ in self._expected]
        if self._survivor not in names:
            raise RecoveryError(
                f"{self._survivor} is not in the list of servers: {', '.join(names)}. Correct"
                " --from or --servers."
            )

    # -- the survey -------------------------------------------------------------------------------

    def _survey(self, seen: MarkerContent) -> Evidence:
        """Collect the status of all known servers, except for those that have left Kubernetes."""
        answers = self._ask(self._expected, SURVEY_TIMEOUT_S)
        resumed = [(self._survivor, seen.survivor.address)] if self._is_resumed(seen) else []
        evidence = self._evidence_of_known(answers, seen, SURVEY_TIMEOUT_S, resumed)
        for _, _, answer, _ in evidence.reports:
            if answer is not None:
                self._check_cluster(seen, answer.name, answer.cluster)

        # The command of `why` has the address of a server without a known name only in --gone.
        unknown = sorted(name for name in self._gone - evidence.addresses.keys() if ":" not in name)
        if unknown:
            raise RecoveryError(
                f"--gone {', '.join(unknown)}: there is no such server. Known are"
                f" {', '.join(evidence.addresses)}."
            )

        evidence = with_missing_pods(evidence, self._settings.without_pods(evidence.silent))
        self._surveyed = evidence
        return evidence

    def _check_cluster(self, seen: MarkerContent, name: str, cluster: Cluster | None) -> None:
        if cluster is None or cluster == seen.cluster:
            return
        if cluster.cluster_id != seen.cluster.cluster_id:
            ours = seen.cluster.cluster_id.hex()
            theirs = cluster.cluster_id
            raise self._refusal(advice.OTHER_MARKER, name=name, cluster_id=theirs, ours=ours)
        if cluster.epoch >= seen.cluster.epoch:
            raise self._refusal(
                advice.MARKER_OUTDATED, name=name, ours=seen.cluster, theirs=cluster
            )

    def _is_under_way(self, seen: MarkerContent, evidence: Evidence) -> bool:
        """Whether the interrupted recovery that the marker file records can still be finished.

        If no server has entered the new recovery epoch, the conditions for a recovery are checked
        again. Servers that were declared lost may have come back, so the old cluster may have
        accepted more writes.
        """
        member = seen.survivor
        answer = evidence.answers.get(member.name)
        lives = answer is not None and answer.instance_id == member.instance_id
        is_adopted = any(one.cluster == seen.cluster for one in evidence.answers.values())
        if not (lives or is_adopted):
            what = "does not answer" if answer is None else "has lost its data"
            self._say(
                f"an earlier recovery from {member.name} was interrupted, and {member.name} {what}"
            )
            return False

        best = evidence.newest
        if not is_adopted:
            is_still_allowed = answer in best and Voters(evidence).is_quorum_lost()
            if not is_still_allowed:
                self._say(f"an earlier recovery from {member.name} was interrupted before it began")
                return False

        self._check(objection_to_finishing_recovery(evidence, self._survivor))
        return True

    def _is_finished(self, seen: MarkerContent, evidence: Evidence) -> bool:
        """Whether the recovery from the chosen surviving server has finished, and the recovered
        cluster still has a quorum.
        """
        best = evidence.newest
        if seen.survivor.name != self._survivor or not best:
            return False
        return best[0].cluster == seen.cluster and not Voters(evidence).is_quorum_lost()

    def _open_recovered(self, seen: MarkerContent, evidence: Evidence) -> Recovered:
        """Open the recovered cluster to clients, in case an earlier run ended before that step."""
        if self._open_again(seen.cluster) is not None:
            raise RecoveryError(str(objection_to_recovery(evidence, self._survivor)))
        return Recovered(
            seen.cluster, self._survivor, is_new=False, notices=self._stay_off(evidence.silent)
        )

    def _surviving_member(self, evidence: Evidence) -> Member:
        """Return the surviving server as a `Member`. Raises RecoveryError, with advice, if a
        recovery from that server is not allowed.
        """
        name = self._survivor
        self._check(objection_to_recovery(evidence, name))

        # An old and a new machine can both answer under this name.
        answer = evidence.answers[name]
        address = next(report.server for report in evidence.reports if report.answer is answer)
        return Member(name, address, answer.instance_id)

    # -- texts ------------------------------------------------------------------------------------

    def _resume_lines(self, seen: MarkerContent, evidence: Evidence) -> list[str]:
        member = seen.survivor
        cluster_id, epoch, _ = seen.cluster
        return [
            f"The recovery of the cluster {cluster_id.hex()} from {member.name} was interrupted.",
            f"It will be finished. The cluster continues in recovery epoch {epoch}.",
            *_changes_of_others(evidence, member.name, seen.cluster),
            *self._stay_off(evidence.silent),
        ]

    def _confirmation_lines(self, seen: MarkerContent, evidence: Evidence) -> list[str]:
        mine = evidence.answers[self._survivor]
        cluster_id, epoch, _ = seen.cluster
        lines = [
            f"The cluster {cluster_id.hex()} has lost its quorum.",
            (
                f"It will continue with the data of {mine.name}, {log_end(mine)}, in recovery epoch"
                f" {epoch + 1}."
            ),
        ]
        lines += _changes_of_others(evidence, mine.name)

        is_empty = any(answer.cluster is None for answer in evidence.answers.values())
        note = advice.other_directory_note(self._places).strip()
        if note and is_empty and mine.durability == DISK:
            lines.append(note)

        heard = evidence.still_heard(evidence.silent)
        for name in plainly_silent(evidence, evidence.silent):
            runs = ", but still runs: another server hears it" if name in heard else ""
            lines.append(
                f"- {name} does not answer{runs}. When it reaches {mine.name}, it gives up its old"
                " data."
            )
        if evidence.foreign:
            foreign = advice.FOREIGN.found(addresses=Names(evidence.foreign))
            lines.append(str(foreign))
        if heard:
            lines.append("Check the firewalls first. The recovery may not be necessary.")

        lines.append(
            f"Writes that {mine.name} does not have are lost, acknowledged writes too. The outcome"
            " of writes that are still waiting for an answer is unknown."
        )
        lines.append(str(advice.SAVE_COPY.found(evidence.site, survivor=mine.name)))
        return [*lines, *self._stay_off(evidence.silent)]

    def _stay_off(self, silent: Collection[str]) -> tuple[str, ...]:
        """Return the warnings about servers that do not answer. The servers of `raftudp up` need
        none: they learn of the recovery from their shared marker file.
        """
        if self._places.prompt is Prompt.SHELL_OF_UP:
            return ()

        evidence = self._surveyed
        warnings = []
        if names := plainly_silent(evidence, silent):
            warnings.append(advice.STAY_OFF.found(servers=names, survivor=self._survivor))
        if doubtful := about_namesakes(advice.STAY_OFF_IF_OTHER, evidence, self._survivor):
            warnings.append(doubtful)
        return tuple(map(str, warnings))

    # -- the steps --------------------------------------------------------------------------------

    def _mark_recovering(self, seen: MarkerContent, member: Member) -> MarkerContent:
        """Record the new recovery epoch in the marker file, and return the file's new content.

        The servers are checked again first, because the confirmation may have taken a long time.
        """
        if self._surviving_member(self._survey(seen)) != member:
            raise self._refusal(advice.SURVIVOR_RESTARTED, survivor=member.name)

        cluster_id, epoch, _ = seen.cluster
        cluster = Cluster(cluster_id, epoch + 1, self._settings.random_bytes(IDENTIFIER_BYTES))
        survivors = Membership((member,))
        content = MarkerContent(MarkerState.RECOVERING, cluster, survivors, tuple(seen.servers))

        if not self._marker.replace(seen, content):
            raise RecoveryError(f"Nothing was changed by this command. {self._marker_changed()}")
        self._say(f"recovering from {self._survivor}, in recovery epoch {cluster.epoch}")
        return content

    def _finish(self, content: MarkerContent) -> Recovered:
        """Complete the recovery that the marker file names."""
        member = content.survivor
        while not self._has_adopted(content, member):
            if self._marker.read() != content:
                raise self._marker_changed()
            self._tell(content, member)
            if not self._has_adopted(content, member) and not self._pause():
                epoch = content.cluster.epoch
                raise self._refusal(advice.RECOVERY_TIMEOUT, survivor=member.name, epoch=epoch)

        if not self._write_state(content, MarkerState.RECOVERED):
            raise self._marker_changed()

        self._say("opening the cluster to clients")
        self._open(content.cluster, "recovered")
        notices = self._notices(member.name)
        return Recovered(content.cluster, member.name, is_new=True, notices=notices)

    def _notices(self, survivor: str) -> tuple[str, ...]:
        """Return advice about the other servers that do not answer after the recovery. Empty in the
        shell of `raftudp up`, which gives its own advice.
        """
        if self._places.prompt is Prompt.SHELL_OF_UP:
            return ()

        omitted = {survivor, *self._surveyed.left}
        others = [(name, address) for name, address in self._expected if name not in omitted]
        answers = self._ask(others)
        known = {name for name, _ in others} | self._gone
        silent = known - answers.keys() - omitted

        warnings = self._stay_off(sorted(silent))
        if answers or not others:
            return warnings
        alone = advice.RECOVERED_ALONE.found(servers=dict(others), leader=survivor)
        return (*warnings, str(alone))

    def _has_adopted(self, content: MarkerContent, member: Member) -> bool:
        """Whether any server reports the new recovery epoch, which proves that the surviving
        server, `member`, has started it. Raises RecoveryError if `member` has lost its data before
        that.
        """
        answer = self._ask([(member.name, member.address)]).get(member.name)
        if answer is not None and answer.cluster == content.cluster:
            return True

        servers = [(name, address) for name, address in self._expected if name != member.name]
        others = self._ask(servers)
        if any(other.cluster == content.cluster for other in others.values()):
            return True

        if answer is not None and answer.instance_id != member.instance_id:
            epoch = content.cluster.epoch
            raise self._refusal(advice.SURVIVOR_LOST, survivor=member.name, epoch=epoch)
        return False

    def _tell(self, content: MarkerContent, member: Member) -> None:
        address = ReplicaAddress(member.address, member.name)
        try:
            self._replicas.recover_epoch(address, content.cluster, timeout=ASK_TIMEOUT_S)
        except UnsafeRecovery as error:
            raise RecoveryError(f"The recovery failed: {error}") from None
        except ClientError as error:
            self._say(f"{member.name} has not started the new epoch yet: {error}")

    def _marker_changed(self) -> ClientError:
        """The error if another command changed the marker file."""
        content = self._marker.read()
        if content is None:
            return self._refusal(advice.MARKER_REMOVED)

        state = content.state
        cluster_id, epoch, _ = content.cluster
        if state not in (MarkerState.RECOVERING, MarkerState.RECOVERED):
            return self._refusal(advice.MARKER_CHANGED, cluster_id=cluster_id, state=state.value)
        return self._refusal(
            advice.FASTER_RECOVERY,
            servers=sorted(self._gone),
            survivor=content.survivor.name,
            epoch=epoch,
            state="has finished" if state is MarkerState.RECOVERED else "is not finished",
        )


def _changes_of_others(
    evidence: Evidence, survivor: str, recovered: Cluster | None = None
) -> list[str]:
    """Describe what the recovery does to each answering server except `survivor`, one line each.
    Servers that are already in the recovery epoch of `recovered` are omitted.
    """
    lines = []
    for name, answer in evidence.answers.items():
        if name == survivor or (recovered is not None and answer.cluster == recovered):
            continue
        what = f"discards its data, {log_end(answer)}," if answer.cluster else "is empty,"
        lines.append(f"- {name} {what} and gets the data from {survivor}.")
    return lines
