"""What `raftudp http` and `raftudp etcd` share: most options, and how they run."""

import asyncio
import gc
import logging
import signal
import socket
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from raftudp.client.connection import key_file
from raftudp.common.program import (
    key_file_option,
    option,
    some_servers_option,
    timeout_option,
    together,
)
from raftudp.common.start import loading
from raftudp.common.user_text import split_list
from raftudp.gateways.shared.access.token_file import HOW_TO_CREATE
from raftudp.gateways.shared.gateway_log import GatewayLog
from raftudp.gateways.shared.settings import (
    TIMEOUT_S,
    GatewaySettings,
    listen_on,
    parse_networks,
    parse_token_limits,
    require_cluster_key,
)
from raftudp.server.runtime.configuration import LOG_FORMATS, LOG_LEVELS
from raftudp.server.runtime.setting import LogFormat
from raftudp.system.kubernetes.config_map_names import METAVAR
from raftudp.system.network.addresses import HostPort, parse_host_port
from raftudp_shell.program.options import WrongSettings, client_addresses

if TYPE_CHECKING:
    from raftudp.gateways.shared.gateway import Gateway
    from raftudp.gateways.shared.running import Api


FILE: Final = click.Path(path_type=Path, dir_okay=False)
_OPTIONS: Final = (
    some_servers_option,
    key_file_option,
    option("--token-file", type=FILE, help="The file with the administrator's token.  [required]"),
    option(
        "--users-file",
        type=FILE,
        help="A TOML file that declares users with their passwords and prefixes. Changes take"
        " effect without a restart.",
    ),
    option("--tls-certificate-file", type=FILE, help="Serve HTTPS with this certificate (PEM)."),
    option("--tls-key-file", type=FILE, help="The private key of the certificate (PEM)."),
    option(
        "--tls-min-version",
        type=click.Choice(("TLS1.2", "TLS1.3")),
        default="TLS1.2",
        help="The oldest version of TLS that callers may use.",
    ),
    option(
        "--allow-host",
        default="",
        metavar="NAME[:PORT],...",
        help="The names under which callers reach the gateway through a proxy, with the port"
        " unless it is 80 or 443.",
    ),
    option(
        "--trusted-proxies",
        default="",
        metavar="NETWORK,...",
        help="The IP addresses or networks of proxies. The log has their X-Forwarded-For as the"
        " caller's address.",
    ),
    option(
        "--watches-per-token",
        default="",
        metavar="[NAME=]N,...",
        help="How many watches each token, or the named one, may have.  [default: a part of the"
        " gateway's limit]",
    ),
    option(
        "--marker", metavar=METAVAR, help="The marker file, for better advice after a data loss."
    ),
    timeout_option(TIMEOUT_S, "How long a request waits for the cluster."),
    option(
        "--log-format",
        type=click.Choice(LOG_FORMATS),
        default="auto",
        help="Format of the log on standard output.",
    ),
    option(
        "--log-level",
        type=click.Choice(LOG_LEVELS),
        default="info",
        help="Least important level that is logged. Audit lines have the level info.",
    ),
)


def gateway_options(port: int) -> Callable[[Callable[..., None]], Callable[..., None]]:
    """Return a decorator that adds the options of `run_gateway`. `port` is the default of
    --listen.
    """
    listen = option(
        "--listen",
        default=f"127.0.0.1:{port}",
        metavar="HOST:PORT",
        help="The TCP address to listen on.",
    )
    return together(listen, *_OPTIONS)


def gateway_settings(options: dict[str, Any]) -> GatewaySettings:
    """The settings from `gateway_options`. Raises ConfigurationError."""
    if options["token_file"] is None:
        raise WrongSettings(f"--token-file is missing. {HOW_TO_CREATE}")
    if (options["tls_certificate_file"] is None) != (options["tls_key_file"] is None):
        raise WrongSettings("HTTPS needs both --tls-certificate-file and --tls-key-file")
    needs_tls_1_3 = options["tls_min_version"] == "TLS1.3"
    if needs_tls_1_3 and options["tls_certificate_file"] is None:
        raise WrongSettings("--tls-min-version needs --tls-certificate-file and --tls-key-file")
    require_cluster_key(options["key_file"])

    servers = tuple(client_addresses(options["servers"]))
    hosts = split_list(options["allow_host"])
    return GatewaySettings(
        servers=servers,
        key_file=options["key_file"],
        token_file=options["token_file"],
        marker=options["marker"],
        timeout_s=options["timeout"],
        allowed_hosts=frozenset(map(str.lower, hosts)),
        tls_certificate_file=options["tls_certificate_file"],
        tls_key_file=options["tls_key_file"],
        trusted_proxies=parse_networks("--trusted-proxies", options["trusted_proxies"]),
        watches_per_token=parse_token_limits("--watches-per-token", options["watches_per_token"]),
        users_file=options["users_file"],
        needs_tls_1_3=needs_tls_1_3,
    )


def run_gateway(settings: GatewaySettings, api: Api, options: dict[str, Any]) -> None:
    """Serve until SIGTERM or Ctrl-C. Raises ConfigurationError."""
    with loading():
        from raftudp.gateways.shared.running import run, serve  # noqa: PLC0415  # it needs the extra

    address = parse_host_port(options["listen"])
    log = GatewayLog(LogFormat(options["log_format"]), options["log_level"])
    logging.getLogger(key_file.__name__).disabled = True  # the log has `key_file_invalid`

    gc.freeze()  # a collection need not scan the loaded modules
    with _listen(address) as listener:
        run(serve(settings, api, listener, log, _handle_signals))


def _listen(address: HostPort) -> socket.socket:
    try:
        return listen_on(address)
    except OSError as error:
        raise WrongSettings(
            f"the gateway can't listen on {address} ({error.strerror or error}): give another"
            " address with --listen, or start it again when this one is available"
        ) from None


def _handle_signals(gateway: Gateway) -> None:
    loop = asyncio.get_running_loop()
    for number in (signal.SIGINT, signal.SIGTERM):
        loop.add_signal_handler(number, gateway.stopping.set)
    loop.add_signal_handler(signal.SIGHUP, gateway.reload)
