"""`raftudp http`: run an HTTP gateway."""

from __future__ import annotations

import asyncio
import signal
import socket
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from raftudp.client.connection.key_file import key_ring
from raftudp.common.program import (
    examples,
    key_file_option,
    option,
    some_servers_option,
    timeout_option,
)
from raftudp.common.start import loading
from raftudp.common.user_text import split_list
from raftudp.errors import ConfigurationError
from raftudp.gateway.access.token_file import HOW_TO_CREATE
from raftudp.gateway.dashboard.live_page import live_page
from raftudp.gateway.gateway_settings import (
    PORT,
    TIMEOUT_S,
    GatewaySettings,
    listen_on,
    parse_networks,
    parse_token_limits,
    require_extra,
)
from raftudp.marker.locations import METAVAR
from raftudp.network.addresses import HostPort, parse_host_port
from raftudp.runtime.configuration import LOG_FORMATS, LOG_LEVELS
from raftudp.runtime.telemetry import new_logger
from raftudp_shell.entry import WrongSettings, client_addresses

if TYPE_CHECKING:
    from raftudp.gateway.shared_state import Gateway

_FILE: Final = click.Path(path_type=Path, dir_okay=False)


@click.command(
    short_help="Run an HTTP gateway, for browsers and other languages.",
    epilog=examples("raftudp http --servers 10.0.0.1:6000 --key-file key --token-file token"),
)
@option(
    "--listen",
    default=f"127.0.0.1:{PORT}",
    metavar="HOST:PORT",
    help="The TCP address to listen on.",
)
@some_servers_option
@key_file_option
@option("--token-file", type=_FILE, help="The file with the administrator's token.  [required]")
@option("--tls-certificate-file", type=_FILE, help="Serve HTTPS with this certificate (PEM).")
@option("--tls-key-file", type=_FILE, help="The private key of the certificate (PEM).")
@option(
    "--allow-host",
    default="",
    show_default=False,
    metavar="NAME[:PORT],...",
    help="The names under which callers reach the gateway through a proxy, with the port unless it"
    " is 80 or 443.",
)
@option(
    "--trusted-proxies",
    default="",
    show_default=False,
    metavar="NETWORK,...",
    help="The IP addresses or networks of proxies. The log has their X-Forwarded-For as the"
    " caller's address.",
)
@option(
    "--watches-per-token",
    default="",
    show_default=False,
    metavar="[NAME=]N,...",
    help="How many watches each token, or the named one, may have.  [default: no limit]",
)
@option(
    "--waiting-locks-per-token",
    default="",
    show_default=False,
    metavar="[NAME=]N,...",
    help="The same for requests that wait for a lock.  [default: no limit]",
)
@option("--marker", metavar=METAVAR, help="The marker file, for better advice after a data loss.")
@timeout_option(TIMEOUT_S, "How long a request waits for the cluster.")
@option(
    "--log-format",
    type=click.Choice(LOG_FORMATS),
    default="auto",
    help="Format of the log on standard output.",
)
@option(
    "--log-level",
    type=click.Choice(LOG_LEVELS),
    default="info",
    help="Least important level that is logged. Audit lines have the level info.",
)
def http(
    *,
    listen: str,
    servers: str,
    key_file: Path | None,
    token_file: Path | None,
    tls_certificate_file: Path | None,
    tls_key_file: Path | None,
    allow_host: str,
    trusted_proxies: str,
    watches_per_token: str,
    waiting_locks_per_token: str,
    marker: str | None,
    timeout: float,
    log_format: str,
    log_level: str,
) -> None:
    """Run an HTTP gateway, until SIGTERM or Ctrl-C stops it.

    A gateway keeps no data, and any number of them can run. Requests need a token: the one in
    --token-file, or one from `raftudp access add`. /v1/openapi.json describes all requests.
    After SIGHUP, the gateway reads its certificate again.
    """
    if token_file is None:
        raise WrongSettings(f"--token-file is missing. {HOW_TO_CREATE}")
    if (tls_certificate_file is None) != (tls_key_file is None):
        raise WrongSettings("HTTPS needs both --tls-certificate-file and --tls-key-file")
    try:
        require_extra()
        with loading():
            import uvloop  # noqa: PLC0415  # it is in the extra

            from raftudp.gateway.http_server import serve  # noqa: PLC0415  # it needs the extra
        _require_cluster_key(key_file)
        address = parse_host_port(listen)
        hosts = frozenset(map(str.lower, split_list(allow_host)))
        settings = GatewaySettings(
            tuple(client_addresses(servers)),
            key_file,
            token_file,
            marker,
            timeout,
            hosts,
            tls_certificate_file,
            tls_key_file,
            parse_networks("--trusted-proxies", trusted_proxies),
            parse_token_limits("--watches-per-token", watches_per_token),
            parse_token_limits("--waiting-locks-per-token", waiting_locks_per_token),
        )
        log = new_logger(log_format, log_level)
        with _listen(address) as listener:
            uvloop.run(serve(settings, listener, log, _handle_signals, more_routes=live_page()))
    except ConfigurationError as error:
        raise WrongSettings(str(error)) from error


def _require_cluster_key(key_file: Path | None) -> None:
    keys = key_ring(None, key_file)
    if keys is not None and keys.is_for_applications:
        raise WrongSettings(
            f"{key_file} has an application key, which can't read the records of tokens: give the"
            " cluster key with --key-file"
        )


def _listen(address: HostPort) -> socket.socket:
    try:
        return listen_on(address)
    except OSError as error:
        raise WrongSettings(
            f"the gateway can't listen on {address} ({error.strerror or error}): give another"
            " address with --listen"
        ) from None


def _handle_signals(gateway: Gateway) -> None:
    loop = asyncio.get_running_loop()
    for number in (signal.SIGINT, signal.SIGTERM):
        loop.add_signal_handler(number, gateway.stopping.set)
    loop.add_signal_handler(signal.SIGHUP, gateway.reload)
