"""Shared code of the commands that create, recover and restore a cluster. Each polls the servers
until a condition holds or its timeout passes, and then opens the cluster to clients.
"""

import os
import time
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final, NamedTuple, Protocol

from raftudp.client.calls import status_answers, status_outcomes
from raftudp.client.coroutines import run_blocking
from raftudp.client.results import Administered, Reported
from raftudp.common.clock import monotonic_s
from raftudp.core.consensus.vocabulary import Cluster, Membership
from raftudp.diagnosis import advice
from raftudp.diagnosis.commands import Site
from raftudp.diagnosis.environment import places_of, programs_directory
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.finding import Finding, Template
from raftudp.diagnosis.known_servers import with_known_servers
from raftudp.diagnosis.places import Prompt
from raftudp.diagnosis.reports import ServerReport
from raftudp.errors import (
    ClientError,
    NameNotResolved,
    NoAnswer,
    OutcomeUnknown,
    route_of,
    without_advice,
)
from raftudp.formats.wire.admin_messages import DiagnosisAnswer
from raftudp.formats.wire.client_messages import StatusAnswer
from raftudp.system.marker.content import Marker, MarkerContent, MarkerState

TIMEOUT_S: Final = 60.0
OPEN_AGAIN_TIMEOUT_S: Final = 5.0
"""The timeout for repeating the request that opens a cluster to clients. It is short, because the
cluster should be open already, and its servers may not be running now.
"""
ASK_TIMEOUT_S: Final = 1.5
"""The timeout of one request to a server. It allows a round trip of one second."""
PAUSE_S: Final = 0.1

type Confirm = Callable[[bytes, Sequence[str]], None]
"""A function that asks the administrator for confirmation.

It gets the cluster's ID and the lines that describe the planned action. It shows the lines, and
raises an error unless the administrator confirms with that ID.
"""


class Opener(Protocol):
    """Sends the request that opens a cluster to clients, the last step of a creation or
    recovery.
    """

    def open_cluster(self, cluster: Cluster, *, timeout: float) -> Administered:
        """Make the leader serve clients."""


class Replicas(Opener, Protocol):
    """The requests that creation and recovery send; `AdminSteps` implements them."""

    def ask_status(
        self, servers: Sequence[str], *, timeout: float
    ) -> Mapping[str, Reported | ClientError]:
        """Ask these servers for their status; no answer is older than the call."""

    def ask_diagnosis(
        self, servers: Iterable[str], *, timeout: float
    ) -> Mapping[str, DiagnosisAnswer]:
        """Ask these servers whom they hear, and return the answers that arrive."""

    def create_cluster(
        self, server: str, cluster: Cluster, membership: Membership, *, timeout: float
    ) -> Administered:
        """Make an empty server a member of a new cluster."""

    def recover_epoch(self, server: str, cluster: Cluster, *, timeout: float) -> Administered:
        """Make a surviving server continue alone, in a new recovery epoch."""


def say_nothing(_line: str) -> None:
    """Ignore a line of progress."""


def show_nothing(_work: str, _share: float | None) -> None:
    """Show no progress bar."""


def replace_nothing(_names: Collection[str]) -> Sequence[str]:
    """The default for `CommandSettings.replace_stuck`, which replaces no server. Outside
    Kubernetes, an administrator restarts the servers that do not answer.
    """
    return ()


def all_have_pods(_names: Collection[str]) -> Sequence[str]:
    """The default for `CommandSettings.without_pods`, which names no server."""
    return ()


class CommandSettings(NamedTuple):
    """Settings of an administrative command. Tests and the simulator replace its clock and its
    source of randomness.
    """

    timeout_s: float = TIMEOUT_S
    progress: Callable[[str], None] = say_nothing
    """Called with each line of text that reports progress."""
    key_file: str | None = None
    """The path of the key file, for the commands that error messages suggest."""
    prompt: Prompt = Prompt.TERMINAL
    """Whether the administrator works in a terminal or in raftudp's shell. Error messages adapt
    their suggested commands to this.
    """
    replace_stuck: Callable[[Collection[str]], Sequence[str]] = replace_nothing
    """Called with the names of the servers that do not answer. On Kubernetes, it deletes those of
    their pods that block the rollout of a corrected deployment, and returns their names.
    """
    random_bytes: Callable[[int], bytes] = os.urandom
    clock: Callable[[], float] = monotonic_s
    sleep: Callable[[float], None] = time.sleep
    show_work: Callable[[str, float | None], None] = show_nothing
    """Called to show a progress bar, with the name of the current long task and its completed
    fraction (0 to 1, or None if unknown).
    """
    opener: Opener | None = None
    """The object that opens the cluster to clients. If None, `Replicas.open_cluster` does that."""
    without_pods: Callable[[Collection[str]], Sequence[str]] = all_have_pods
    """Called with the names of the servers that do not answer. On Kubernetes, it returns those that
    have no pod, because their StatefulSet was scaled down.
    """
    in_memory: bool = False
    """Whether a first cluster may be created of servers that have no data directory."""


DEFAULT_SETTINGS: Final = CommandSettings()


def with_running_pod(site: Site, replicas: Replicas) -> Site:
    """Return `site` with the pod of a server that answers now, if its pod is only a guess."""
    if not site.places.is_pod_guessed:
        return site

    outcomes = replicas.ask_status([at for _, at in site.servers], timeout=ASK_TIMEOUT_S)
    names = [answer.name for answer in status_answers(outcomes).values()]
    return site._replace(places=site.places.with_pod_among(names))


class AdministrativeCommand:
    """One run of an administrator's command."""

    _error: type[ClientError]
    """The class of the error that is raised for every failure, with a text that says what to do."""

    def __init__(
        self,
        expected: Sequence[tuple[str, str]],
        marker: Marker,
        replicas: Replicas,
        settings: CommandSettings,
        gone: Collection[str] = (),
    ) -> None:
        """Prepare the command, and start its timeout.

        `expected` has the name and `host:port` of each server. `gone` has the names of the servers
        that the administrator declared lost with `--gone`.
        """
        self._expected = tuple(expected)
        self._marker = marker
        self._places = places_of(str(marker), settings.key_file)
        if settings.prompt is not Prompt.TERMINAL:
            programs = programs_directory()
            self._places = self._places._replace(prompt=settings.prompt, programs=programs)

        self._replicas = replicas
        self._opener = settings.opener or replicas
        self._settings = settings
        self._deadline_s = settings.clock() + settings.timeout_s
        self._gone = frozenset(gone)

        self._last_line: str | None = None
        self._unresolved: str | None = None
        """The host names that could not be resolved in the latest round of status requests, each
        with the reason, separated by commas. None if all were resolved.
        """
        self._send_errors: dict[str, str] = {}
        """The kernel's error for each address to which that round could not be sent."""

    @property
    def _site(self) -> Site:
        return Site(self._expected, self._places)

    def _refusal(self, case: Template, **facts: Any) -> ClientError:
        """Build the command's error from the advice text of `case`, filled in with `facts`.

        See `Template.found`.
        """
        facts = {"site": self._site, "timeout_s": self._settings.timeout_s, **facts}
        if case.command is not None:  # no server may have been asked yet
            facts["site"] = with_running_pod(facts["site"], self._replicas)
        return self._error(str(case.found(file=self._marker, **facts)))

    def _say(self, line: str) -> None:
        """Report a line of progress, unless it equals the previous line."""
        if line != self._last_line:
            self._last_line = line
            self._settings.progress(line)

    def _pause(self) -> bool:
        """Sleep for `PAUSE_S` and return True, or return False at once if the timeout has
        passed.
        """
        if self._settings.clock() >= self._deadline_s:
            return False
        self._settings.sleep(PAUSE_S)
        return True

    def _ask(
        self, servers: Sequence[tuple[str, str]], timeout_s: float = ASK_TIMEOUT_S
    ) -> dict[str, StatusAnswer]:
        """Ask the servers for their status, and return the answers by name. Raises `_error` if a
        server has another name than expected.
        """
        outcomes = self._replicas.ask_status([a for _, a in servers], timeout=timeout_s)
        self._note_unresolved(outcomes.values())

        self._send_errors = {}
        for address, outcome in outcomes.items():
            if not isinstance(outcome, NoAnswer):
                continue
            if send_error := route_of(outcome).send_error:
                self._send_errors[address] = send_error

        answers: dict[str, StatusAnswer] = {}
        for name, address in servers:
            outcome = outcomes[address]
            if not isinstance(outcome, Reported):
                continue
            if outcome.answer.name != name:
                raise self._error(
                    f"The server at {address} is {outcome.answer.name}, not {name}. Correct the"
                    " list of servers."
                )
            answers[name] = outcome.answer

        self._places = self._places.with_pod_among(answers)
        self._replace_stuck([name for name, _ in servers if name not in answers])
        return answers

    def _replace_stuck(self, silent: Collection[str]) -> None:
        if replaced := self._settings.replace_stuck(silent):
            self._say(f"deleted pods of an older revision that do not run: {', '.join(replaced)}")

    def _evidence(
        self, answers: Mapping[str, StatusAnswer], marker: MarkerContent | None
    ) -> Evidence:
        """Build the evidence for a diagnosis from the answers of the expected servers."""
        return self._with_diagnoses(self._listed(answers, marker))

    def _evidence_of_known(
        self,
        answers: Mapping[str, StatusAnswer],
        marker: MarkerContent,
        timeout_s: float = ASK_TIMEOUT_S,
        also: Iterable[tuple[str, str]] = (),
    ) -> Evidence:
        """Like `_evidence`, but first ask the other known servers, and those in `also`."""

        async def ask(addresses: list[str]) -> Mapping[str, StatusAnswer | ClientError]:
            return status_outcomes(self._replicas.ask_status(addresses, timeout=timeout_s))

        known = run_blocking(with_known_servers, self._listed(answers, marker), ask, also)
        return self._with_diagnoses(known)

    def _listed(
        self, answers: Mapping[str, StatusAnswer], marker: MarkerContent | None
    ) -> Evidence:
        reports = [ServerReport(at, name, answers.get(name), None) for name, at in self._expected]
        return Evidence(reports, self._places, marker=marker, declared_gone=self._gone)

    def _with_diagnoses(self, evidence: Evidence) -> Evidence:
        """If some servers are silent, ask the rest whether they hear those."""
        answering = [report.server for report in evidence.reports if report.answer is not None]
        if not 0 < len(answering) < len(evidence.reports):
            return evidence

        diagnoses = self._replicas.ask_diagnosis(answering, timeout=ASK_TIMEOUT_S)
        return replace(evidence, diagnoses=diagnoses)

    def _check(self, objection: Finding | None) -> None:
        """Raise `_error` if the diagnosis objects to the planned repair."""
        if objection is not None:
            raise self._error(str(objection))

    def _note_unresolved(self, outcomes: Iterable[Reported | ClientError]) -> None:
        """Record the host names that could not be resolved, and report them if the list has
        changed.
        """
        names = ", ".join(each.name for each in outcomes if isinstance(each, NameNotResolved))
        if names and names != self._unresolved:
            self._settings.progress(f"can't resolve {names}")
        self._unresolved = names or None

    def _write_state(self, content: MarkerContent, state: MarkerState) -> bool:
        """Change the state in the marker file. False if another command changed the file."""
        changed = content._replace(state=state, current_members=())
        if self._marker.replace(content, changed):
            return True
        found = self._marker.read()
        # Another run was faster, and the leader may have written the members already.
        return found is not None and found._replace(current_members=()) == changed

    def _not_open(
        self, cluster: Cluster, reached: str, state: str, error: ClientError
    ) -> ClientError:
        ours = cluster.cluster_id.hex()
        why = without_advice(error)
        return self._refusal(advice.OPEN_TIMEOUT, ours=ours, reached=reached, state=state, why=why)

    def _open(self, cluster: Cluster, reached: str) -> None:
        """Open the cluster to clients; `reached` is its state: created or recovered."""
        may_be_open = False
        while True:
            remaining_s = max(ASK_TIMEOUT_S, self._deadline_s - self._settings.clock())
            try:
                self._opener.open_cluster(cluster, timeout=remaining_s)
            except ClientError as error:
                may_be_open = may_be_open or isinstance(error, OutcomeUnknown)
                if not self._pause():
                    state = "may or may not be" if may_be_open else "is not"
                    raise self._not_open(cluster, reached, state, error) from None
            else:
                return

    def _open_again(self, cluster: Cluster) -> ClientError | None:
        """Repeat the request that opens the cluster to clients, with a short timeout.

        Returns the error if the request fails, and otherwise None.
        """
        timeout_s = min(OPEN_AGAIN_TIMEOUT_S, self._settings.timeout_s)
        try:
            self._opener.open_cluster(cluster, timeout=timeout_s)
        except ClientError as error:
            return error
        return None
