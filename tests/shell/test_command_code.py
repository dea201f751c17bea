"""The code that each command declares fits the command's row in the table."""

import inspect
from annotationlib import Format
from unittest import mock

import pytest

from raftudp_shell.parsing.arguments import CommandCall, ShellCommand
from raftudp_shell.parsing.command_table import command_tree
from raftudp_shell.running.context import CommandCode
from raftudp_shell.shell import Shell

COMMANDS = command_tree(with_start=True).commands()
each_command = pytest.mark.parametrize("command", COMMANDS, ids=lambda one: " ".join(one.words))


def code_of(command: ShellCommand) -> CommandCode:
    """Return the code that the command's `do_*` method passes to the runner."""
    first, *others = command.words
    runner = mock.Mock()
    runner.context.command_tree = command_tree(with_start=True)
    shell = Shell(mock.Mock(), runner=runner)

    getattr(shell, f"do_{first}")("")

    _name, _arguments, code = runner.run.call_args.args
    return code if isinstance(code, CommandCode) else code[others[0] if others else None]


@each_command
def test_a_flag_is_a_bool_and_a_value_is_text(command: ShellCommand) -> None:
    parameters = inspect.signature(
        code_of(command).run, annotation_format=Format.FORWARDREF
    ).parameters

    for option in command.options:
        if option.value is None:
            flag = parameters[option.keyword]
            assert flag.annotation is bool and flag.default is False
        else:  # `from` can't be the name of a parameter
            value = parameters.get(option.keyword) or parameters["options"]
            assert value.annotation in (str, str | None)


@each_command
def test_a_command_declares_the_functions_that_its_module_has(command: ShellCommand) -> None:
    code = code_of(command)
    module = inspect.getmodule(code.run)
    defaults = CommandCode(code.run)

    has_own_fields = code.failed_fields is not defaults.failed_fields
    assert has_own_fields or command.full_words in (("help",), ("exit",), ("servers",))
    if command.changes_state and hasattr(module, "command_to_check"):
        assert code.command_to_check is module.command_to_check


@pytest.mark.parametrize(("verb", "check"), [("grant", "lease list"), ("revoke", "lease show 5f")])
def test_an_interrupted_change_of_a_lease_names_its_check(verb: str, check: str) -> None:
    (command,) = [one for one in COMMANDS if one.words == ("lease", verb)]

    assert code_of(command).command_to_check(CommandCall(command, ("5f",))) == check
