"""`raftudp serve`: run one replica."""

import os
import sys
from collections.abc import Callable
from dataclasses import replace
from typing import Final

import click
from click.core import ParameterSource
from click.decorators import FC
from click.shell_completion import CompletionItem

from raftudp.cli.misspelt_settings import misspelt_settings
from raftudp.common.program import FAILED, WRONG_SETTINGS, examples, option
from raftudp.errors import ConfigurationError, StorageError
from raftudp.server.runtime.configuration import (
    DEFAULTS,
    LOG_FORMATS,
    LOG_LEVELS,
    ON_STOP,
    configuration_from,
)
from raftudp.server.runtime.log.final_error import report
from raftudp.server.runtime.replica_process import run_replica
from raftudp.server.runtime.stopping.parent_death_signal import kill_with_parent
from raftudp.system.kubernetes.config_map_names import METAVAR as MARKER_METAVAR

_COMPLETED_AS: Final = {"FILE": "file", MARKER_METAVAR: "file", "DIR": "dir"}
"""Maps an option's metavar to click's type of tab completion for its value: file names or directory
names. Other options get no completion.
"""


def _option(name: str, metavar: str, text: str) -> Callable[[FC], FC]:
    """Define a string option that can also come from the environment. Its value is validated later,
    by `configuration_from`.
    """
    default = DEFAULTS.get(name.strip("-").replace("-", "_"))
    told = f"{text}  [default: {default}]" if default else text
    kind = _COMPLETED_AS.get(metavar)
    return option(
        name,
        metavar=metavar,
        help=told,
        shell_complete=lambda _context, _option, start: (
            [CompletionItem(start, kind)] if kind else []
        ),
    )


@click.command(
    epilog=examples(
        "raftudp serve --name ss-0 --listen 127.0.0.1:6000"
        " --servers ss-0=127.0.0.1:6000,ss-1=127.0.0.1:6001,ss-2=127.0.0.1:6002 --key-file key"
    )
)
@_option("--name", "NAME", "The name of this server.")
@_option("--listen", "HOST:PORT", "The UDP address to listen on.")
@_option("--servers", "NAME=HOST:PORT,...", "All servers of the cluster, including this one.")
@_option(
    "--address",
    "HOST:PORT",
    "The address of this server for the others, if --servers lacks it or has a shorter name.",
)
@_option("--http", "HOST:PORT", "Serve /livez, /readyz and /metrics at this address.")
@_option(
    "--key-file",
    "FILE",
    "The cluster's key file, made by `raftudp keygen`. Without it, only loopback is served.",
)
@click.option(
    "--insecure",
    is_flag=True,
    help="Serve other machines without a key: anybody in the network can then read and change all"
    " data. [RAFTUDP_INSECURE]",
)
@_option("--heartbeat-ms", "MS", "Longest time between two messages of the leader.")
@_option("--election-timeout-ms", "MIN-MAX", "Start an election after this time without a leader.")
@_option(
    "--stop-timeout", "SECONDS", "Longest wait before a stop that leaves the cluster no quorum."
)
@_option(
    "--last-copy-timeout",
    "SECONDS",
    "Longest wait before a stop while the quorum needs the data in this replica's memory.",
)
@_option(
    "--on-stop",
    "|".join(ON_STOP),
    "At a stop, stay a member (return) or leave the cluster (leave); auto leaves if Kubernetes"
    " scales the StatefulSet down.",
)
@_option(
    "--marker",
    MARKER_METAVAR,
    "The marker file, which `raftudp init` writes. With it, empty replicas can tell a total loss"
    " from a new cluster.",
)
@_option(
    "--own-marker",
    "yes|no",
    "yes if each machine has a marker file of its own. This replica then creates the file when it"
    " has joined the cluster, and keeps it current. The default is no.",
)
@_option("--data-directory", "DIR", "Keep the data on disk in DIR, so that it survives restarts.")
@_option(
    "--machine",
    "MODULE:CLASS",
    "Replicate your own state machine: a class in a module of the working directory or of"
    " PYTHONPATH. All replicas need the same one.",
)
@_option(
    "--data-bytes-maximum",
    "SIZE",
    "Refuse writes that add data when the data takes this much memory, such as 400M or 2GiB; by"
    " default up to 40% of the memory of the container or machine.",
)
@_option(
    "--history-bytes-maximum",
    "SIZE",
    "Memory for the history of changes, from which watches resume and earlier revisions are read;"
    " by default a quarter of the data limit, and at least 80MiB.",
)
@_option(
    "--datagram-bytes",
    "BYTES",
    "Upper limit for the UDP payload; by default each path gets what it carries, up to 60000.",
)
@_option(
    "--log-format",
    "|".join(LOG_FORMATS),
    "Format of the log on standard output. text has sentences, and console also all fields;"
    " auto is console on a terminal, and json elsewhere.",
)
@_option("--log-level", "|".join(LOG_LEVELS), "Least important level that is logged.")
@click.pass_context
def serve(context: click.Context, /, insecure: bool, **options: str | None) -> None:
    """Run one replica, until SIGTERM or Ctrl-C stops it."""
    has_parent = kill_with_parent()
    if not __debug__:
        report(
            ConfigurationError(
                "Python runs with -O, which removes assertions that protect the data. Run it"
                " without -O, and unset PYTHONOPTIMIZE."
            ),
            options,
        )
        sys.exit(WRONG_SETTINGS)

    from_environment = {
        name
        for name in options
        if context.get_parameter_source(name) is ParameterSource.ENVIRONMENT
    }
    if not insecure:
        options["insecure"] = os.environ.get("RAFTUDP_INSECURE")
        from_environment.add("insecure")
    else:
        options["insecure"] = "1"

    try:
        configuration = configuration_from(options, from_environment)
        warnings = (*configuration.warnings, *misspelt_settings(os.environ))
        run_replica(replace(configuration, warnings=warnings), has_parent=has_parent)
    except ConfigurationError as error:
        report(error, options, from_environment)
        sys.exit(WRONG_SETTINGS)
    except StorageError as error:
        report(error, options, from_environment)
        sys.exit(FAILED)
