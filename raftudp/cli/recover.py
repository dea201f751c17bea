"""`raftudp recover`: continue after a lost quorum with the data of one replica."""

from pathlib import Path

import click

from raftudp.cli.administration import (
    client_of,
    confirming,
    explaining,
    optional_text,
    shared_options,
    tell,
)
from raftudp.client.steps import AdminSteps
from raftudp.common.program import examples
from raftudp.operations.administration import quorum_recovery as recovery
from raftudp.operations.administration.administrative_command import CommandSettings
from raftudp.system.kubernetes.stuck_pods import find_missing_pods
from raftudp.system.marker.locations import marker_at
from raftudp.system.network.addresses import parse_named_servers
from raftudp_shell.printing.output import Output
from raftudp_shell.program.options import WrongSettings


@click.command(
    epilog=examples(
        "raftudp recover --servers ss-0=10.0.0.1:6000,ss-1=10.0.0.2:6000,ss-2=10.0.0.3:6000"
        " --key-file key --marker marker --from ss-0 --accept-data-loss",
        "raftudp recover --servers ss-0=10.0.0.1:6000,ss-1=10.0.0.2:6000,ss-2=10.0.0.3:6000"
        " --key-file key --marker marker --from ss-0 --accept-data-loss --gone ss-1 --gone ss-2",
    )
    + "\n\nThe second example is for servers that are stopped, and whose data is lost forever."
    " Start a server instead if it may still have its data.",
)
@shared_options
@click.option(
    "--from",
    "survivor",
    required=True,
    metavar="NAME",
    help="The server whose data is kept. `status` in raftudp-shell shows which one has the most"
    " recent data.",
)
@click.option(
    "--accept-data-loss",
    is_flag=True,
    help="Accept that writes which only other servers had are lost, acknowledged writes too.",
)
@click.option(
    "--gone",
    multiple=True,
    metavar="NAME|HOST:PORT",
    help="Declare that the data of a server that does not answer is lost forever. If it is"
    " only stopped, start it instead. If it is unreachable, keep it off until it can reach the"
    " recovered cluster, or both may accept writes. Use --gone HOST:PORT for a silent address"
    " whose name answers elsewhere. Can be repeated.",
)
def recover(
    *,
    servers: str,
    marker: str,
    key_file: Path | None,
    timeout: float,
    yes: str | None,
    as_json: bool,
    survivor: str,
    accept_data_loss: bool,
    gone: tuple[str, ...],
) -> None:
    """Continue a cluster that has lost its quorum, with the data of one server.

    This shows what will be done, and asks for the cluster ID. It refuses if a majority still has
    its data, or if another server has more recent data. You can interrupt it at any point and run
    it again.

    Each known server must answer, or be named by --gone. Known are the servers in --servers, in the
    marker file, and in the membership of any server that answers.

    Each recovery starts a new recovery epoch. This is a number: 1 for a new cluster, 2 after the
    first recovery. Data from an earlier epoch is no longer used.
    """
    output = Output(as_json=as_json)
    with explaining("recover", ("cluster_id", "epoch", "survivor", "is_new"), as_json=as_json):
        if not accept_data_loss:
            raise WrongSettings(
                "nothing was changed: a recovery can lose writes, acknowledged writes too. To"
                " accept that, add this to the same command:\n--accept-data-loss"
            )

        expected = parse_named_servers(servers)
        settings = CommandSettings(
            timeout, output.note, optional_text(key_file), without_pods=find_missing_pods(marker)
        )
        with client_of(expected, key_file, marker) as client:
            recovered = recovery.recover(
                expected,
                marker_at(marker),
                AdminSteps(client),
                settings,
                survivor=survivor,
                gone=gone,
                confirm=confirming(yes, output),
            )

    told = {"survivor": recovered.survivor, "is_new": recovered.is_new}
    tell(output, recovered, told, as_json=as_json)
