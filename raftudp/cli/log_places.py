"""Where `logs` and `timeline` find their files."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

import click

from raftudp.common.connection import find_connection, running_gateways, up_at
from raftudp.errors import ConfigurationError


def directory_of_up() -> str | None:
    """Find the running `raftudp up`, and tell the user. Raises UsageError if several run."""
    try:
        up = up_at(find_connection().servers)
    except ConfigurationError as error:
        if running_gateways():
            raise click.UsageError(str(error)) from None
        return None
    if up is None or not up.key_file:
        return None
    directory = str(Path(up.key_file).parent)
    click.echo(f"Reading the logs of `raftudp up` in {directory}", err=True)
    return directory


def files_in(names: Iterable[str]) -> list[str]:
    """Replace each directory by the logs of its replicas."""
    return [file for name in names for file in _files_of(name)]


def _files_of(name: str) -> list[str]:
    with suppress(OSError):  # the caller reports it, when it opens the file
        if name != "-" and Path(name).is_dir():
            if found := sorted(map(str, Path(name).glob("ss-*.log"))):
                return found
            raise click.ClickException(
                f"{name} has no files ss-*.log. Give the --data-directory of `raftudp up`, or files"
                " with the output of replicas"
            )
    return [name]
