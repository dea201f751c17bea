"""Ways to run the shell, with the real client on an `InMemoryCluster`."""

import io
import json
import os
import sys
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from typing import Any
from unittest import mock

import pytest

from raftudp import Client
from raftudp.client.results import (
    Listing,
)
from raftudp.diagnosis.places import NOWHERE, Places
from raftudp_shell.parsing.command_table import command_tree
from raftudp_shell.printing.command_results import ExitStatus
from raftudp_shell.printing.output import TRACEBACK_VARIABLE, Output
from raftudp_shell.program.session import run_shell
from raftudp_shell.running.context import CommandContext
from raftudp_shell.running.lookups import Lookups
from raftudp_shell.running.servers import Servers
from raftudp_shell.shell import Shell
from tests.in_memory_blocking_client import connect
from tests.in_memory_cluster import InMemoryCluster
from tests.shell.clusters import ADDRESSES, values_of, with_keys
from tests.shell.fake_processes import FakeProcessManager

Captured = pytest.CaptureFixture[str]


def context_for(
    client: Client,
    processes: FakeProcessManager | None = None,
    *,
    places: Places = NOWHERE,
    ask: Callable[[str], str] | None = None,
    output: Output | None = None,
) -> CommandContext:
    """The context that commands need to work with `client`."""
    # `raftudp up` gives all names.
    named = {} if processes is None else ADDRESSES
    servers = Servers(client, named, processes)
    lookups = Lookups(client, servers, timeout_s=60)
    tree = command_tree(with_start=processes is not None)
    output = output or Output()
    return CommandContext(
        tree,
        client,
        servers,
        lookups,
        processes,
        places,
        output.note,
        ask,
        show=output.show,
        width=output.width,
        is_terminal=output.is_terminal,
    )


def run(
    cluster: InMemoryCluster | Client,
    *lines: str,
    as_json: bool = False,
    processes: FakeProcessManager | None = None,
    places: Places = NOWHERE,
    ask: Callable[[str], str] | None = None,
) -> ExitStatus:
    """Run lines as if from a pipe, with --keep-going. The test captures the output.

    A cluster gets a new client for these lines.
    """
    output = Output(as_json=as_json)
    is_cluster = isinstance(cluster, InMemoryCluster)
    with connect(cluster) if is_cluster else nullcontext(cluster) as client:
        context = context_for(client, processes, places=places, ask=ask, output=output)
        shell = Shell.with_context(context, output, keep_going=True)
        shell.run_all(lines, "line")
    return shell.exit_status


def run_commands(
    cluster: InMemoryCluster, *commands: str, as_json: bool = False, **options: Any
) -> ExitStatus:
    """Run the shell as its program does: with these commands, or else with standard input."""
    with connect(cluster) as client:
        return run_shell(client, named={}, commands=commands, as_json=as_json, **options)


def printed(
    capsys: Captured,
    cluster: InMemoryCluster | Client,
    *lines: str,
    fails: bool = False,
    **options: Any,
) -> str:
    """Run lines, and return the standard output.

    The exit status must show a failure exactly if the test expects one. A crash is never expected.
    """
    with mock.patch.dict(os.environ, {TRACEBACK_VARIABLE: "1"}):
        status = run(cluster, *lines, **options)
    output, errors = capsys.readouterr()
    assert (status is not ExitStatus.DONE) == fails and "Traceback" not in errors, errors or output
    return output


def printed_json(
    capsys: Captured, cluster: InMemoryCluster | Client, *lines: str, **options: Any
) -> list[Any]:
    """The objects that these lines print with --json."""
    text = printed(capsys, cluster, *lines, as_json=True, **options)
    return [json.loads(line) for line in text.splitlines()]


def run_piped(
    data: bytes, encoding: str | None = None, *, keep_going: bool = False, **before: bytes
) -> tuple[ExitStatus, dict[bytes, bytes]]:
    """Run the shell with this input from a pipe. Returns its exit status and the cluster's data."""
    cluster = with_keys({key.encode(): value for key, value in before.items()})
    with mock.patch.object(sys, "stdin", io.TextIOWrapper(io.BytesIO(data))):
        status = run_commands(cluster, encoding=encoding, keep_going=keep_going)
    return status, values_of(cluster)


def failing(error: BaseException, *calls: str) -> AbstractContextManager[object]:
    """Within this block, these methods of `Client` raise the error."""
    return mock.patch.multiple(Client, **dict.fromkeys(calls, mock.Mock(side_effect=error)))


def short_pages(keys: int, then: Exception | None = None) -> AbstractContextManager[object]:
    """Within this block, a page has at most so many keys. The second one raises `then`."""
    read_page = Client.read_page

    def read(client: Client, prefix: bytes, after: bytes | None = None, **options: Any) -> Listing:
        if after is not None and then is not None:
            raise then
        return read_page(client, prefix, after, **options | {"limit": keys})

    return mock.patch.object(Client, "read_page", read)


def as_at_a_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("raftudp_shell.printing.output.is_terminal", lambda _: True)
