"""Asks the shell for the completions of a line."""

from raftudp import Client
from raftudp_shell.parsing.command_table import command_tree
from raftudp_shell.reading.line_completion import complete
from tests.shell.running import context_for


def offered(line: str, client: Client) -> list[str]:
    """All completions of the last word of `line`."""
    lookups = context_for(client).lookups
    start, words = complete(
        command_tree(with_start=True), line, lookups.names, lookups.keys, lookups.leases
    )
    assert start == len(line) or not line[start].isspace()
    return words
