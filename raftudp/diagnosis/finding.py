"""The result of a diagnosis, and its text for the shell, errors, logs and `/readyz`."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import NamedTuple

from raftudp.common.sentences import Names
from raftudp.diagnosis.causes import Cause
from raftudp.diagnosis.commands import NO_SITE, CommandLine, Remedy, Site, Subject
from raftudp.diagnosis.places import Places, Prompt
from raftudp.errors import Diagnosis


class Finding(NamedTuple):
    """What is wrong with a cluster, and what to do."""

    cause: str
    """The value of a `Cause`, as the plain text that programs read in `error.finding`. Empty if the
    finding has no cause of its own, as for a note or the refusal of an administrator's command.
    """
    problem: str
    step: str = ""
    """The explanation and advice that are shown between the problem and the command. May be empty.
    """
    remedy: Remedy | None = None
    servers: tuple[str, ...] = ()
    """The servers that the problem is about."""
    survivor: str | None = None
    """The name of the server whose data a recovery would use, or None if that does not apply."""
    is_urgent: bool = False
    """Whether `status` shows this finding. `why` shows every finding."""
    footnote: str = ""
    """Text that is shown after the advised command. It may offer an alternative, such as giving up
    the servers that don't answer. The alternative never appears in `command`, which programs read.
    """
    advises_recovery: bool = False
    """Whether the command or the footnote proposes `recover`. `why` then suggests a backup first.
    """

    @classmethod
    def of(cls, cause: Cause, problem: str, step: str = "") -> Finding:
        """Return a finding about a problem whose cause is known."""
        return cls(cause.value, problem, step)

    @classmethod
    def note(cls, text: str) -> Finding:
        """Return a finding that has no cause of its own."""
        return cls("", text)

    def with_cause(self, cause: Cause) -> Finding:
        """Return this finding with another cause."""
        return self._replace(cause=cause.value)

    def as_note(self) -> Finding:
        """Return this finding without its cause, so that `then` keeps the earlier one."""
        return self._replace(cause="")

    def then(self, other: Finding | None) -> Finding:
        """Return this finding with the text of `other` appended to its next step.

        If `other` has a cause or a command, that replaces the one of this finding.
        """
        if other is None:
            return self
        step = _joined(self.step, other.text)
        command = other.remedy or self.remedy
        return self._replace(cause=other.cause or self.cause, step=step, remedy=command)

    @property
    def is_loss(self) -> bool:
        """Whether a majority of the members lost their data."""
        return self.cause in {Cause.QUORUM_LOST, Cause.TOTAL_LOSS}

    @property
    def text(self) -> str:
        """The problem and the next step, without the command."""
        return _joined(self.problem, self.step)

    @property
    def command(self) -> str | None:
        """The command to run next, if one helps."""
        return None if self.remedy is None else self.remedy.command

    def __str__(self) -> str:
        """The whole finding, for the shell and for errors. A command has a line of its own."""
        remedy = "" if self.remedy is None else str(self.remedy)
        text = _joined(self.text, remedy)
        return f"{text}\n{self.footnote}".strip()

    @property
    def line(self) -> str:
        """The whole finding in one line, for `/readyz`."""
        remedy = "" if self.remedy is None else self.remedy.line
        text = _joined(self.text, remedy).strip()
        parts = [part for part in (text, self.footnote) if part]
        return "; ".join(parts).replace("\n", " ")

    @property
    def log_line(self) -> str:
        """The finding as one line for a replica's log.

        If a majority lost its data, the problem is omitted, because the log message already states
        it.
        """
        if self.is_loss:
            return self._replace(problem="").line
        return self.line


@dataclass(frozen=True, kw_only=True)
class Template(ABC):
    """A template for a `Finding`, as listed in the module `advice`. The texts are format strings
    for `str.format`.
    """

    step: str = ""
    purpose: str = ""
    """The words that introduce the command, such as "To do this"."""
    command: Callable[[Subject], CommandLine] | None = None

    def found(
        self,
        site: Site = NO_SITE,
        servers: Iterable[str] = (),
        *,
        survivor: str | None = None,
        cluster_id: bytes | None = None,
        **facts: object,
    ) -> Finding:
        """Return a `Finding` with these texts and command, filled in from the arguments."""
        found = self._unfilled()
        names = Names(servers)
        cluster = "the cluster" if cluster_id is None else f"the cluster {cluster_id.hex()}"
        problem, step, purpose = (
            text.format(servers=names, survivor=survivor, cluster=cluster, **facts)
            for text in (found.problem, self.step, self.purpose)
        )

        remedy = None
        if self.command:
            subject = Subject(site, names, survivor, cluster_id)
            remedy = self.command(subject).remedy(purpose, site.places)

        return found._replace(
            problem=problem, step=step, remedy=remedy, servers=names, survivor=survivor
        )

    @abstractmethod
    def _unfilled(self) -> Finding:
        """The finding's cause and urgency, with the format string of its problem."""


@dataclass(frozen=True, kw_only=True)
class Case(Template):
    """A diagnosis: a problem whose cause is known."""

    cause: Cause
    problem: str
    is_urgent: bool = False

    def _unfilled(self) -> Finding:
        return Finding.of(self.cause, self.problem)._replace(is_urgent=self.is_urgent)


@dataclass(frozen=True)
class Fragment(Template):
    """Advice without a cause: a note, an addition to a finding, or why a command refuses to act."""

    text: str = ""

    def _unfilled(self) -> Finding:
        return Finding.note(self.text)


def for_prompt(found: Diagnosis, places: Places) -> str:
    """Return the text of an error's finding. In a shell, the text refers to `status`, which shows
    the commands that can be typed there.
    """
    if places.prompt is Prompt.TERMINAL or str(found) == found.problem:
        return str(found)
    return f"{found.problem} Type 'status' to see what to do"


def _joined(first: str, second: str) -> str:
    needs_space = first and second and first[-1] != "\n" and second[0] != "\n"
    return f"{first} {second}" if needs_space else first + second
