"""`raftudp rotate-backups`: delete the old files of a nightly backup job."""

from pathlib import Path

import click

from raftudp.cli.administration import explaining
from raftudp.common.program import examples, possible_path
from raftudp.errors import BackupError
from raftudp.operations.administration.backup_retention import rotate
from raftudp_shell.printing.output import Output


@click.command("rotate-backups", epilog=examples("raftudp rotate-backups --keep 14 backups"))
@click.argument("directory", type=click.Path(path_type=Path), callback=possible_path)
@click.option(
    "--keep", type=click.IntRange(1), required=True, metavar="N", help="Keep the latest N backups."
)
def rotate_backups(*, directory: Path, keep: int) -> None:
    """Delete old backups with names such as DIRECTORY/raftudp-20261218T021500Z.

    The latest complete backup of each cluster and recovery epoch always stays. The chart's CronJob
    and the timer for systemd run this command after each backup.
    """
    with explaining("rotate-backups", (), as_json=False):
        try:
            rotate(directory, keep, Output(as_json=False).note)
        except OSError as error:
            raise BackupError(
                f"Old backups were not deleted: {error.filename}: {error.strerror}. Check the name"
                " and the permissions of the directory."
            ) from None
