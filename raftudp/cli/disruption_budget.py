"""`raftudp disruption-budget`: make evictions on Kubernetes stop one replica at a time."""

import sys

import click

from raftudp.common.program import WRONG_SETTINGS, examples
from raftudp.errors import ConfigurationError, KubernetesError
from raftudp.system.kubernetes.disruption_budget import create_disruption_budget


@click.command(
    "disruption-budget",
    epilog=examples("raftudp disruption-budget default/ss"),
)
@click.argument("stateful_set", metavar="NAMESPACE/STATEFULSET")
def disruption_budget(stateful_set: str) -> None:
    """Create a PodDisruptionBudget, so that evictions stop one replica at a time.

    A Job of the manifests runs this in a pod. An existing budget is not changed.
    """
    try:
        is_new = create_disruption_budget(stateful_set)
    except (ConfigurationError, KubernetesError) as error:
        click.echo(f"raftudp disruption-budget: {error}", err=True)
        status = WRONG_SETTINGS if isinstance(error, ConfigurationError) else 1
        sys.exit(status)

    if is_new:
        click.echo("created the disruption budget")
    else:
        click.echo("the disruption budget exists already")
