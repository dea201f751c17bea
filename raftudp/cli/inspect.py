"""`raftudp inspect`: show what a data directory or a backup contains."""

from pathlib import Path

import click

from raftudp.common.program import examples, json_option, option
from raftudp.operations.administration.backup_formats import etcd_file_in
from raftudp.operations.administration.backup_places import STANDARD_STREAM


@click.command(
    "inspect",
    epilog=examples("raftudp inspect /var/lib/raftudp", "raftudp inspect monday --keys"),
)
@click.argument("directory", metavar="DIR", type=click.Path(path_type=Path))
@option(
    "--keys",
    "with_keys",
    is_flag=True,
    help="Also show the keys and values. A data directory includes its last writes, which the"
    " cluster may not have.",
)
@json_option
def inspect_command(directory: Path, with_keys: bool, as_json: bool) -> None:
    """Show what the data directory DIR contains: log segments, terms, snapshots, damage.

    DIR can also be a folder `set-aside-...` in a data directory, a backup, a snapshot of etcd, or
    `-` for one of the two on standard input. Nothing is changed. While a replica uses the
    directory, the end of its log may look incomplete. Exit status: 0 intact, 1 damaged, not
    restorable, or a copy that a start refuses, 2 wrong usage.
    """
    is_stream = str(directory) == STANDARD_STREAM or directory.is_fifo()
    if is_stream or directory.is_file() or etcd_file_in(directory):
        from raftudp.cli.inspected_backup import inspect_backup  # noqa: PLC0415  # it loads the plan of a restore

        inspect_backup(directory, with_keys=with_keys, as_json=as_json)
    else:
        from raftudp.cli.inspected_directory import inspect_directory  # noqa: PLC0415  # it loads the store

        inspect_directory(directory, with_keys=with_keys, as_json=as_json)
