"""`raftudp init`: create a cluster."""

from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import click

from raftudp.cli.administration import (
    client_of,
    confirming,
    explaining,
    in_memory_option,
    optional_text,
    parse_cluster_id,
    shared_options,
    tell,
)
from raftudp.client.steps import AdminSteps
from raftudp.common.program import examples
from raftudp.operations.administration.administrative_command import CommandSettings
from raftudp.operations.administration.cluster_creation import create_cluster, replace_lost_cluster
from raftudp.system.kubernetes.stuck_pods import replace_stuck_pods
from raftudp.system.marker.config_map_marker import ConfigMapMarker
from raftudp.system.marker.locations import marker_at
from raftudp.system.network.addresses import parse_named_servers
from raftudp_shell.printing.output import Output
from raftudp_shell.program.options import WrongSettings


@click.command(
    epilog=examples(
        "raftudp init --servers ss-0=10.0.0.1:6000,ss-1=10.0.0.2:6000,ss-2=10.0.0.3:6000"
        " --key-file key --marker marker"
    ),
)
@shared_options
@in_memory_option
@click.option(
    "--after-total-loss",
    "lost",
    metavar="CLUSTER-ID",
    help="Create a new, empty cluster in place of this one, whose data all replicas have lost.",
)
@click.option(
    "--gone",
    multiple=True,
    metavar="NAME",
    help="With --after-total-loss: declare that the data of an earlier member, which is not in"
    " --servers and does not answer, is lost forever. Can be repeated.",
)
def init(
    *,
    servers: str,
    marker: str,
    key_file: Path | None,
    timeout: float,
    yes: str | None,
    as_json: bool,
    in_memory: bool,
    lost: str | None,
    gone: tuple[str, ...],
) -> None:
    """Create a cluster. All its servers must run and be empty.

    If the cluster exists already, this prints its ID and changes nothing. If its creation was
    interrupted, this finishes it. The marker file prevents a second cluster from being created by
    mistake.
    """
    output = Output(as_json=as_json)
    with explaining("init", ("cluster_id", "epoch", "is_new"), as_json=as_json):
        if yes is not None and lost is None:
            raise WrongSettings("--yes is only for --after-total-loss: leave it out")
        if gone and lost is None:
            raise WrongSettings("--gone is only for --after-total-loss: leave it out")

        create_now: Callable[..., Any] = create_cluster
        if lost is not None:
            cluster_id = parse_cluster_id("--after-total-loss", lost)
            confirm = confirming(yes, output)
            create_now = partial(replace_lost_cluster, lost=cluster_id, gone=gone, confirm=confirm)

        expected = parse_named_servers(servers)
        with client_of(expected, key_file, marker) as client:
            settings = CommandSettings(
                timeout,
                output.note,
                optional_text(key_file),
                replace_stuck=replace_stuck_pods(marker),
                in_memory=in_memory,
            )
            place = marker_at(marker)
            if isinstance(place, ConfigMapMarker):
                place.keep_with_data()
            created = create_now(expected, place, AdminSteps(client), settings)

    tell(output, created, {"is_new": created.is_new}, as_json=as_json)
