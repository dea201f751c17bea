"""Runs the single commands that need no servers and no key: `help`, `export --from`, and any
command whose usage is wrong.
"""

from collections.abc import Sequence

from raftudp.common.user_text import unusual_characters
from raftudp_shell.parsing.arguments import JSON, CommandCall, WrongUsage, locate, parse
from raftudp_shell.parsing.command_table import FROM_BACKUP, command_tree
from raftudp_shell.parsing.quoting import advice_for_spaces
from raftudp_shell.parsing.words import words_of
from raftudp_shell.printing.command_results import CommandResult, ExitStatus
from raftudp_shell.printing.output import Output
from raftudp_shell.program.program_arguments import call_in
from raftudp_shell.shell import with_docstrings


def run_without_cluster(
    words: Sequence[str], *, as_json: bool, names_options: bool
) -> ExitStatus | None:
    """Run the command in `words`, and return its exit status. Returns None, with nothing run, if
    the command needs the shell. Only the shell prints help and errors of usage as JSON.

    With `names_options`, help ends with a line that says where the program's options are explained.
    """
    call = call_in(words)
    if call is not None and FROM_BACKUP in call.given_options:
        from raftudp_shell.program.offline_export import run_export

        return run_export(call, as_json=as_json or call.as_json)

    if as_json or JSON.name in words:
        return None
    return _explain(words, names_options=names_options)


def _explain(words: Sequence[str], *, names_options: bool) -> ExitStatus | None:
    """Print the output of `help`, or the usage error if `words` are invalid, and return the exit
    status. Returns None for any other command.
    """
    root = command_tree(with_start=False)
    output = Output()
    try:
        call = parse(root, words_of(words))
        if not isinstance(call, CommandCall) or not call.command.is_help:
            return None
        from raftudp_shell.running.commands.help import about

        topic = locate(with_docstrings(root), call.values).node
        output.show(about(topic, output.width()))
    except WrongUsage as error:
        advice = advice_for_spaces(root, error, None) or ""
        output.error(f"{error}{advice}{unusual_characters(' '.join(words))}")
        return ExitStatus.WRONG_USAGE

    if names_options:
        text = "\nFor --servers, --key-file, --timeout and --json, see `raftudp shell --help`."
        output.show(CommandResult(text))
    return ExitStatus.DONE
