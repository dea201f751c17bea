"""Writes the lines that tell the administrator what a restore would do."""

from raftudp.limits import ACCESS_PREFIX
from raftudp.operations.administration.comparison import BackupComparison, ExpiringKeys
from raftudp.operations.administration.restored_tokens import names_in


def lines_on_changes(changes: BackupComparison) -> list[str]:
    """Return one line for each kind of change."""
    counts = (changes.added, changes.changed, changes.deleted)
    lines = [f"- {count}" for count in counts if count.keys]
    lines += changes.tokens.lines(is_in_use=bool(changes.present_facts.keys))
    if changes.replaces_machine:
        lines.append(f"- replace the state of the state machine {changes.backup_facts.machine}")
    return lines


def lines_on_holders(changes: BackupComparison, age: str | None) -> list[str]:
    """Return the lines about keys that are kept, left out, or restored with an expiry.

    Warnings follow these lines. `age` is the backup's age as text, or None if it is not known.
    """
    lines = [f"- {count}" for count in changes.skipped.kept_counts if count.keys]
    if changes.new_access_keys and changes.present_facts.keys:
        names = names_in(changes.new_access_keys, ACCESS_PREFIX)
        lines.append(f"- add the backup's limits on rights and logins: {names}")
    lines += [line for one in changes.left_out for line in one.preview]
    lines += _lines_on_expiring(changes.expiring, age)
    return lines + changes.unused_prefixes.warnings()


def _lines_on_expiring(expiring: ExpiringKeys, age: str | None) -> list[str]:
    lines = [f"- {count}" for count in (expiring.with_lease, expiring.with_ttl) if count.keys]
    if lines:
        how_old = "as old as the file" if age is None else f"{age} old"
        other_option = " or --leases none" if expiring.with_lease.keys else ""
        lines.append(
            f"What comes back is {how_old}, and its timers start again. If it names a leader or an"
            f" owner, add --keep PREFIX{other_option}."
        )

    if expiring.taken_from_lease.keys:
        lines.append(f"- {expiring.taken_from_lease}")
        lines.append("A lock can get a second holder. To prevent that, use --leases live.")
    return lines
