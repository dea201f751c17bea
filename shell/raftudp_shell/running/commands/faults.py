"""`kill`, `pause`, `resume`, `cut` and `heal`: inject and end faults under `raftudp up`."""

from collections.abc import Sequence

from raftudp.common.sentences import Names
from raftudp.errors import NotDone
from raftudp.operations.local.controls import ControlAction, Controls
from raftudp_shell.printing.command_results import CommandOutcome, CommandResult, failed_action
from raftudp_shell.running.commands.stop import after_stop, confirm_stop
from raftudp_shell.running.context import CommandCode, CommandContext


def kill(context: CommandContext, *typed_names: str, yes: bool = False) -> CommandResult:
    """Run `kill NAME... [--yes]`, which ends the servers' processes at once, as in a crash."""
    assert context.processes is not None
    names = _running(context, typed_names)
    in_memory = () if context.processes.has_disks else names
    confirm_stop(context, names, in_memory, is_given=yes)

    _controls(context).run(ControlAction.KILL, names)
    return _done(context, names, f"{names:was|were} killed{after_stop(context, names)}")


def pause(context: CommandContext, *typed_names: str) -> CommandResult:
    """Run `pause NAME...`, which suspends the servers' processes."""
    names = _running(context, typed_names)
    _controls(context).run(ControlAction.PAUSE, names)
    undo = f"'resume {' '.join(names)}' lets {names:it|them} continue"
    return _done(context, names, f"{names:is|are} paused; {undo}")


def resume(context: CommandContext, *typed_names: str) -> CommandResult:
    """Run `resume [NAME...]`, which lets the named servers, or else all paused servers,
    continue.
    """
    names = _with_fault(context, typed_names, _controls(context).faults().paused, "paused")
    _controls(context).run(ControlAction.RESUME, names)
    return _done(context, names, f"{names:runs|run} again")


def cut(context: CommandContext, *typed_names: str) -> CommandResult:
    """Run `cut NAME...`, which cuts each named server off from the other servers."""
    names = _resolved(context, typed_names)
    _controls(context).run(ControlAction.CUT_OFF, names)
    undo = f"'heal {' '.join(names)}' connects {names:it|them} again"
    return _done(context, names, f"{names:is|are} cut off from the other servers; {undo}")


def heal(context: CommandContext, *typed_names: str) -> CommandResult:
    """Run `heal [NAME...]`, which reconnects the named servers, or else all that are cut off."""
    names = _with_fault(context, typed_names, _controls(context).faults().cut_off, "cut off")
    _controls(context).run(ControlAction.HEAL, names)
    return _done(context, names, f"{names:is|are} connected again")


def _controls(context: CommandContext) -> Controls:
    assert context.controls is not None, "only the shell of `raftudp up` has these commands"
    return context.controls


def _resolved(context: CommandContext, typed_names: Sequence[str]) -> Names:
    return Names(dict.fromkeys(map(context.servers.resolve, typed_names)))


def _running(context: CommandContext, typed_names: Sequence[str]) -> Names:
    names = _resolved(context, typed_names)
    faults = _controls(context).faults()
    stopped = Names(name for name in faults.stopped if name in names)
    if stopped:
        raise NotDone(f"nothing was changed: {stopped} {stopped:is|are} not running")
    return names


def _with_fault(
    context: CommandContext, typed_names: Sequence[str], faulty: Sequence[str], fault: str
) -> Names:
    """Return the servers that the user named, or else all in `faulty`. Raises NotDone if there are
    none, or if a named server does not have the fault.
    """
    names = _resolved(context, typed_names or faulty)
    if not names:
        raise NotDone(f"no server is {fault}")
    if others := Names(name for name in names if name not in faulty):
        raise NotDone(f"nothing was changed: {others} {others:is|are} not {fault}")
    return names


def _done(context: CommandContext, names: Names, text: str) -> CommandResult:
    objects = [
        {"operation": context.words[0], "name": name, "outcome": CommandOutcome.DONE}
        for name in names
    ]
    return CommandResult(f"{names} {text}", objects)


KILL = CommandCode(kill, failed_action)
PAUSE = CommandCode(pause, failed_action)
RESUME = CommandCode(resume, failed_action)
CUT = CommandCode(cut, failed_action)
HEAL = CommandCode(heal, failed_action)
