"""`revert --prefix`: make the keys that begin with a prefix what they were at a revision."""

from typing import TYPE_CHECKING, Final

from raftudp.client.inspection.json_fields import JsonObject
from raftudp.common.sqlite import NO_SQLITE, has_sqlite
from raftudp.errors import ChangesLost, Compacted, NotDone
from raftudp_shell.parsing.arguments import WrongUsage
from raftudp_shell.parsing.texts import counted
from raftudp_shell.printing.command_results import (
    CommandOutcome,
    CommandResult,
    Operation,
    submit_fields,
)
from raftudp_shell.running.context import CommandContext
from raftudp_shell.running.import_plan import SomeKeys
from raftudp_shell.running.many_changes import (
    make_changes,
    require_same_data,
    state_listing,
    summary_of_counts,
    try_changes,
)
from raftudp_shell.running.past_changes import changes_after
from raftudp_shell.running.revert_plan import KeyState, Reversal, RevertPlan, plan_revert
from raftudp_shell.running.undo import write_with_undo

if TYPE_CHECKING:
    from raftudp_shell.running.staged_reverts import StagedReverts

_WHY_LEFT: Final = {
    KeyState.LATER: "they were changed later",
    KeyState.LEASED: "they belong to a running program",
    KeyState.PROTECTED: "they are locks, tokens or other keys of raftudp",
    KeyState.SKIPPED: "they have or had an expiry",
}
_NOT_ATOMIC: Final = "This is not atomic: other clients can see some keys reverted before others."


def revert_prefix(context: CommandContext, reversal: Reversal, *, yes: bool) -> CommandResult:
    """Show what the revert changes, ask for confirmation unless `yes`, and make the changes."""
    if not reversal.revision:
        raise WrongUsage("REVISION is at least 1")
    if reversal.until is not None and reversal.until < reversal.revision:
        raise WrongUsage("--until is the end of the mistake, so it can't be below REVISION")
    if not has_sqlite():
        raise NotDone(f"nothing was changed: {NO_SQLITE}")
    import sqlite3  # only after that check

    from raftudp_shell.running.staged_keys import NO_ROOM, temporary_database  # likewise
    from raftudp_shell.running.staged_reverts import StagedReverts

    with temporary_database() as database:
        try:
            staged = StagedReverts(database)
            plan = plan_revert(context.client, reversal, staged)
        except sqlite3.Error as error:
            reason = NO_ROOM.format(error=error)
            raise NotDone(f"nothing was changed by the revert: {reason}") from None
        except (Compacted, ChangesLost) as error:
            raise _beyond_history(reversal) from error

        if reversal.is_dry_run:
            return _show_plan(context, reversal, plan, staged)
        return _follow_plan(context, reversal, plan, staged, yes=yes)


def _beyond_history(reversal: Reversal) -> NotDone:
    return NotDone(
        f"nothing was changed: the history no longer reaches back to revision {reversal.revision}."
        " Later writes have replaced it, or the cluster was compacted, restarted, restored or"
        " recovered. What an earlier run has reverted stays. To get keys from a backup, see"
        " raftudp/docs/guides/use/undo.md#if-the-history-is-too-short"
    )


def _show_plan(
    context: CommandContext, reversal: Reversal, plan: RevertPlan, staged: StagedReverts
) -> CommandResult:
    """End a dry run: list each key, and sum up the changes."""
    fields = _fields(reversal, plan, CommandOutcome.NOT_DONE)
    context.show(state_listing(staged.states, fields))
    _tell_left_keys(context, plan)
    if (obstacle := _obstacle(reversal, plan)) is not None:
        context.say(f"The revert would be refused: {obstacle}")

    if not plan.change_count:
        return CommandResult("nothing to revert")
    return CommandResult(_preview(reversal, plan))


def _follow_plan(
    context: CommandContext,
    reversal: Reversal,
    plan: RevertPlan,
    staged: StagedReverts,
    *,
    yes: bool,
) -> CommandResult:
    """Ask for confirmation, and make the planned changes."""
    if (obstacle := _obstacle(reversal, plan)) is not None:
        raise NotDone(f"nothing was changed: {obstacle}")

    _tell_left_keys(context, plan)
    fields = _fields(reversal, plan, CommandOutcome.DONE)
    if not plan.change_count:
        return CommandResult("nothing to revert", [fields])

    preview = _preview(reversal, plan)
    if yes and context.shows_routine:
        context.say(preview)
    context.confirm(preview, None, is_given=yes)
    require_same_data(context, plan.compared_at)

    overtaken = SomeKeys()
    if reversal.until is not None and not yes:  # the question may have been open for long
        overtaken = _drop_overtaken(context, reversal, plan, staged)

    def write() -> None:
        count = plan.change_count - overtaken.count
        if reversal.until is None:
            make_changes(context, staged.changes(), count)
        else:
            try_changes(context, staged.changes(), count, on_conflict=overtaken.add)

    undo = write_with_undo(context, reversal.prefix, write)
    if overtaken.count:
        context.say(f"Left as they are, because they were changed meanwhile: {overtaken}.")

    reverted = plan.change_count - overtaken.count
    fields["reverted"] = reverted
    fields["left"] = plan.left_count + overtaken.count
    fields["undo"] = undo.arguments
    return CommandResult(f"done: {counted(reverted)} reverted", [fields], hint=undo.advice)


def _drop_overtaken(
    context: CommandContext, reversal: Reversal, plan: RevertPlan, staged: StagedReverts
) -> SomeKeys:
    """Drop the changes of keys that were changed since the comparison, and return these keys. A
    condition would not notice a key that was written, and then deleted again.
    """
    present = context.client.read_page(reversal.prefix, limit=1)
    try:
        changes = changes_after(context.client, reversal.prefix, present, plan.compared_at)
        staged.add_later_writes(changes)
    except ChangesLost as error:
        raise _beyond_history(reversal) from error

    overtaken = SomeKeys()
    for key in staged.drop_overtaken():
        overtaken.add(key)
    return overtaken


def _obstacle(reversal: Reversal, plan: RevertPlan) -> str | None:
    """Say which option the revert still needs, or return None."""
    if plan.jobs.count and reversal.until is None:
        return (
            f"a job queue has {plan.jobs}, so finished jobs would run again, and new ones would be"
            " lost. Give a longer prefix, or add --until with the last revision of the mistake. The"
            f" present revision is {plan.compared_at}"
        )
    if (expiring := plan.left.get(KeyState.EXPIRING)) is not None:
        return (
            f"{expiring}, had a lease or a time to live, and that can't come back. Add --ttl TIME"
            " to let such keys expire, --skip-expiring to leave them as they are, or --permanent to"
            " keep them for ever"
        )
    return None


def _tell_left_keys(context: CommandContext, plan: RevertPlan) -> None:
    for state, why in _WHY_LEFT.items():
        if state in plan.left:
            context.say(f"Left as they are, because {why}: {plan.left[state]}.")


def _preview(reversal: Reversal, plan: RevertPlan) -> str:
    verb = "would" if reversal.is_dry_run else "will"
    head = f"Reverting to revision {reversal.revision} {verb} change this cluster:"
    summary = summary_of_counts(head, *plan.changes.values())
    return f"{summary}\n{_NOT_ATOMIC}"


def _fields(reversal: Reversal, plan: RevertPlan, outcome: CommandOutcome) -> JsonObject:
    fields = submit_fields(Operation.REVERT, reversal.prefix, None, None, outcome)
    return fields | {"reverted": plan.change_count, "left": plan.left_count, "undo": None}
