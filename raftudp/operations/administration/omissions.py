"""The reasons for which a restore leaves out data of a backup, each with the command-line option
that would include that data.
"""

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from raftudp.operations.administration.change_counts import ChangeCount
from raftudp.operations.administration.known_programs import PROGRAMS


class OmissionReason(NamedTuple):
    """Why a part of a backup is not restored."""

    name: str
    """The name of the reason in JSON output."""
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
    "living_lease",
    "because of a living lease",
    "A living lease keeps exactly its present keys and values, because it may be a lock.",
    "--leases backup",
    _SECOND_HOLDER,
)
NEW_LEASE: Final = OmissionReason(
    "new_lease",
    "with a lease now, and none in the backup",
    "Such a key stays, and ends with its lease.",
    "--leases backup",
    "To get its saved value, delete it and restore again, or use {option}.",
)
LOCK_QUEUE: Final = OmissionReason(
    "lock_queue",
    "of a lock or an election",
    "They would overtake the present holder.",
    "--leases backup",
    _SECOND_HOLDER,
)
KEPT_PREFIX: Final = OmissionReason(
    "kept_prefix",
    "because of --keep",
    "They stay as they are now.",
    None,
    "To restore them, leave out --keep.",
)
PROCESS_RECORD: Final = OmissionReason(
    "running_process",
    "of running processes, such as locks",
    "They belong to their processes.",
    None,
    "No option restores them.",
)
STATE_MACHINE: Final = OmissionReason(
    "keys_only",
    "because of --keys-only",
    "It stays as it is now.",
    None,
    "To restore it, leave out --keys-only.",
)


def ended_lease(why: str) -> OmissionReason:
    """The reason for keys whose lease is not restored. `why` is `LeaseDecision.why_ended`."""
    return OmissionReason("ended_lease", "with a lease", why, "--leases live")


def known_program(name: str) -> OmissionReason:
    """The reason for leaving out the keys of the program with this name."""
    program = next(one for one in PROGRAMS if one.name == name)
    why = f"Old ones can {program.harm}."
    return OmissionReason("known_program", f"of {name}", why, f"--include {program.option}")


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
        is_explained = self.reason.name == "known_program"
        return [line] if is_explained else [line, f"  {self.reason.explanation}"]

    @property
    def summary(self) -> str:
        """The omission's line in the summary after the restore."""
        return f"Not restored: {self.what}. {self.reason.explanation}"

    def fields(self) -> dict[str, object]:
        """The omission's fields in JSON."""
        reason = self.reason
        return {
            "reason": reason.name,
            "keys": self.keys,
            "option": reason.option,
            "message": self.summary,
        }


class Omissions:
    """Counts the keys that are left out."""

    def __init__(self, of_programs: Mapping[str, Sequence[bytes]]) -> None:
        """Begin by counting `of_programs`: the omitted keys of known programs, by program name."""
        self._counts: dict[OmissionReason, ChangeCount] = {}
        self.machine = ""
        """The name of the user's own state machine if its state is not restored; otherwise
        empty.
        """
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
        if self.machine:
            what = f"the state machine {STATE_MACHINE.detail}"
            found.append(Omission(STATE_MACHINE, 0, what, self.machine))
        return found
