"""Asks the shell for the completions of a line."""

from raftudp_shell.parsing.command_table import command_tree
from raftudp_shell.reading.line_completion import complete
from tests.shell.fakes import FakeCluster, context_for

KEYS = {b"alpha": (b"1", 1), b"alpine": (b"2", 2), b"my key": (b"3", 3), b"it's": (b"4", 4)}


def offered(line: str, cluster: FakeCluster | None = None) -> list[str]:
    """All completions of the last word of `line`."""
    cluster = cluster or FakeCluster(values=dict(KEYS))
    lookups = context_for(cluster).lookups
    start, words = complete(
        command_tree(with_start=True), line, lookups.names, lookups.keys, lookups.leases
    )
    assert start == len(line) or not line[start].isspace()
    return words
