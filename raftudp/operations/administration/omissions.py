"""The reasons for which a restore leaves out data of a backup, each with the command-line option
that would include that data.
"""

from collections.abc import Mapping, Sequence
from enum import StrEnum, auto
from typing import Final, NamedTuple

from raftudp.operations.administration.change_counts import ChangeCount
from raftudp.operations.administration.known_programs import PROGRAMS


class ReasonName(StrEnum):
    """The names of the reasons in JSON output."""

    ENDED_LEASE = auto()
    KEPT_PREFIX = auto()
    KEYS_ONLY = auto()
    KNOWN_PROGRAM = auto()
    LIVING_LEASE = auto()
    LOCK_QUEUE = auto()
    NEW_LEASE = auto()
    RUNNING_PROCESS = auto()


class OmissionReason(NamedTuple):
    """Why a part of a backup is not restored."""

    name: ReasonName
    detail: str
    """The phrase that follows a count such as "3 keys" in messages."""
    why: str
    option: str | None
    """The option of `raftudp restore` that would restore the omitted data. None if adding an option
    does not help.
    """
    advice: str = "To restore them, use {option}."

    @property
    def explanation(self) -> str:
        """The text that says why the data is left out, and how to restore it."""
        return f"{self.why} {self.advice.format(option=self.option)}"


_SECOND_HOLDER: Final = "To restore them, use {option}. A lock can then get a second holder."
LIVING_LEASE: Final = OmissionReason(
    ReasonName.LIVING_LEASE,
    detail="because of a living lease",
    why="A living lease keeps exactly its present keys and values, because it may be a lock.",
    option="--leases backup",
    advice=_SECOND_HOLDER,
)
NEW_LEASE: Final = OmissionReason(
    ReasonName.NEW_LEASE,
    detail="with a lease now, and none in the backup",
    why="Such a key stays, and ends with its lease.",
    option="--leases backup",
    advice="To get its saved value, delete it and restore again, or use {option}.",
)
LOCK_QUEUE: Final = OmissionReason(
    ReasonName.LOCK_QUEUE,
    detail="of a lock or an election",
    why="They would overtake the present holder.",
    option="--leases backup",
    advice=_SECOND_HOLDER,
)
KEPT_PREFIX: Final = OmissionReason(
    ReasonName.KEPT_PREFIX,
    detail="because of --keep",
    why="They stay as they are now.",
    option=None,
    advice="To restore them, leave out --keep.",
)
PROCESS_RECORD: Final = OmissionReason(
    ReasonName.RUNNING_PROCESS,
    detail="of running processes, such as locks",
    why="They belong to their processes.",
    option=None,
    advice="No option restores them.",
)
STATE_MACHINE: Final = OmissionReason(
    ReasonName.KEYS_ONLY,
    detail="because of --keys-only",
    why="It stays as it is now.",
    option=None,
    advice="To restore it, leave out --keys-only.",
)


def ended_lease(why: str) -> OmissionReason:
    """The reason for keys whose lease is not restored. `why` is `LeaseDecision.why_ended`."""
    return OmissionReason(ReasonName.ENDED_LEASE, "with a lease", why, "--leases live")


def known_program(name: str) -> OmissionReason:
    """The reason for leaving out the keys of the program with this name."""
    program = next(one for one in PROGRAMS if one.name == name)
    why = f"Old ones can {program.harm}."
    return OmissionReason(
        ReasonName.KNOWN_PROGRAM, f"of {name}", why, f"--include {program.option}"
    )


class Omission(NamedTuple):
    """The data of a backup that a restore leaves out for one reason."""

    reason: OmissionReason
    keys: int
    what: str
    """A description of the omitted data, such as "3 keys with a lease"."""
    names: str

    @property
    def preview(self) -> list[str]:
        """The omission's lines in the preview of a restore. They include the explanation, except
        for a known program, which the preview explains separately.
        """
        line = f"- leave out {self.what}: {self.names}"
        is_explained = self.reason.name is ReasonName.KNOWN_PROGRAM
        return [line] if is_explained else [line, f"  {self.reason.explanation}"]

    @property
    def summary(self) -> str:
        """The omission's line in the summary after the restore."""
        return f"Not restored: {self.what}. {self.reason.explanation}"

    def fields(self) -> dict[str, object]:
        """The omission's fields in JSON."""
        reason = self.reason
        return {
            "reason": reason.name.value,
            "keys": self.keys,
            "option": reason.option,
            "message": self.summary,
        }


class Omissions:
    """Counts the keys that are left out."""

    def __init__(self, of_programs: Mapping[str, Sequence[bytes]], machine: str | None) -> None:
        """Begin by counting `of_programs`: the omitted keys of known programs, by program name.
        `machine` is the name of the user's own state machine if its state is not restored.
        """
        self._counts: dict[OmissionReason, ChangeCount] = {}
        self.machine = machine
        for name, keys in of_programs.items():
            self.add_all(known_program(name), keys)

    def add_all(self, reason: OmissionReason, keys: Sequence[bytes]) -> None:
        """Count `keys` as left out for `reason`."""
        if keys:
            if reason not in self._counts:
                self._counts[reason] = ChangeCount("leave out", reason.detail)
            self._counts[reason].add_all(keys)

    def found(self) -> list[Omission]:
        """One `Omission` for each reason that applies."""
        found = [
            Omission(why, one.keys, one.amount, one.names) for why, one in self._counts.items()
        ]
        if self.machine is not None:
            what = f"the state machine {STATE_MACHINE.detail}"
            found.append(Omission(STATE_MACHINE, 0, what, self.machine))
        return found
