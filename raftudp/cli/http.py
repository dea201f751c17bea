"""`raftudp http`: run an HTTP gateway."""

from typing import Any

import click

from raftudp.cli.serving_command import gateway_options, gateway_settings, run_gateway
from raftudp.common.program import examples, option
from raftudp.errors import ConfigurationError
from raftudp.gateways.http.dashboard.live_page import live_page
from raftudp.gateways.http.gateway_settings import PORT
from raftudp.gateways.http.loading import gateway_api
from raftudp.gateways.shared.settings import parse_token_limits
from raftudp.limits import HTTP_TOKEN_LOCK_WAITS_MAXIMUM
from raftudp_shell.program.options import WrongSettings


@click.command(
    epilog=examples("raftudp http --servers 10.0.0.1:6000 --key-file key --token-file token"),
)
@gateway_options(PORT)
@option(
    "--waiting-locks-per-token",
    default="",
    metavar="[NAME=]N,...",
    help="How many requests of each token, or of the named one, may wait for a lock."
    f"  [default: {HTTP_TOKEN_LOCK_WAITS_MAXIMUM}]",
)
def http(*, waiting_locks_per_token: str, **options: Any) -> None:
    """Run an HTTP gateway, until SIGTERM or Ctrl-C stops it.

    A gateway keeps no data, and any number of them can run. Requests need a token: the one in
    --token-file, or one from `raftudp access add`. /v1/openapi.json describes all requests.
    The gateway reads its files again when they change.
    """
    try:
        limits = parse_token_limits("--waiting-locks-per-token", waiting_locks_per_token)
        settings = gateway_settings(options)
        run_gateway(settings, gateway_api(live_page(), limits), options)
    except ConfigurationError as error:
        raise WrongSettings(str(error)) from error
