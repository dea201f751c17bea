"""`raftudp setup`: set up a replica as a service of systemd."""

import errno
import re
import socket
import sys
import sysconfig
import time
from pathlib import Path
from typing import Final

import click

from raftudp.client.blocking_client import Client
from raftudp.client.results import Reported
from raftudp.common.program import examples
from raftudp.common.user_files import read_limited, read_rest
from raftudp.common.user_text import decode
from raftudp.errors import ConfigurationError, RaftudpError, TextError
from raftudp.gateways.etcd.etcd_settings import EtcdSettings
from raftudp.gateways.etcd.etcd_variables import (
    SETTINGS_OF_ETCD,
    dropped_restrictions,
    variables_in,
)
from raftudp.gateways.etcd.loading import etcd_api
from raftudp.gateways.http.gateway_settings import PORT as HTTP_PORT
from raftudp.gateways.shared.access.tokens import ADMINISTRATOR
from raftudp.gateways.shared.settings import listen_on
from raftudp.limits import KEY_FILE_BYTES_MAXIMUM
from raftudp.operations.systemd import installation
from raftudp.operations.systemd.machine_files import (
    COMMANDS,
    ETCD,
    ETCD_PORT,
    GATEWAY_UNITS,
    KEY,
    MARKER,
    SETTINGS,
    TOKEN,
    MachineSettings,
    listening_address,
    machine_files,
)
from raftudp.server.runtime.configuration import configuration_from
from raftudp.system.network.addresses import HostPort, parse_host_port
from raftudp_shell.program.options import WrongSettings

ANSWER_TIMEOUT_S: Final = 20.0
PAUSE_S: Final = 0.1
_ETCD_FILE: Final = f"{SETTINGS}/{ETCD}.env"
"""The path of the etcd gateway's settings, below the root directory."""
_SERVERS: Final = "ss-0=10.0.0.1:6000,ss-1=10.0.0.2:6000,ss-2=10.0.0.3:6000"


@click.command(
    epilog=examples(f"raftudp setup --name ss-0 --servers {_SERVERS} --new-key"),
)
@click.option("--name", required=True, metavar="NAME", help="The replica of this machine.")
@click.option(
    "--servers",
    required=True,
    metavar="NAME=HOST:PORT,...",
    help="All servers of the cluster. The ports are UDP.",
)
@click.option("--new-key", is_flag=True, help="On the first machine: create the cluster key.")
@click.option(
    "--key-file",
    metavar="FILE",
    help=f"On all other machines: a copy of /{KEY} of the first one; `-` is standard input.",
)
@click.option(
    "--metrics", metavar="HOST:PORT", help="Serve /metrics at this TCP port, such as [::]:9600."
)
@click.option("--backups", is_flag=True, help="Take a backup every night, and keep 14.")
@click.option(
    "--restic",
    metavar="FILE",
    help="As --backups, and upload each backup with restic. FILE has its variables, such as"
    " RESTIC_REPOSITORY and RESTIC_PASSWORD.",
)
@click.option("--gateway", is_flag=True, help=f"Run the HTTP gateway at 127.0.0.1:{HTTP_PORT}.")
@click.option(
    "--etcd", is_flag=True, help="Serve etcd's API at this machine's address in --servers."
)
@click.option(
    "--etcd-port",
    type=click.IntRange(1, 65_535),
    metavar="PORT",
    help=f"With --etcd: its TCP port.  [default: as before, or {ETCD_PORT}]",
)
@click.option(
    "--token-file",
    metavar="FILE",
    help=f"With --gateway or --etcd: a copy of /{TOKEN} of another machine. By default a"
    " new token.",
)
@click.option(
    "--root",
    type=click.Path(file_okay=False, path_type=Path),
    metavar="DIR",
    help="Only write the files below DIR, to see them. No user is created, and nothing is started.",
)
def setup(
    *,
    name: str,
    servers: str,
    new_key: bool,
    key_file: str | None,
    metrics: str | None,
    backups: bool,
    restic: str | None,
    gateway: bool,
    etcd: bool,
    etcd_port: int | None,
    token_file: str | None,
    root: Path | None,
) -> None:
    """Set up a replica on this machine, and start it. Run this as root on each machine.

    It creates the user `raftudp`, and writes key, settings and units with the right owners. Run it
    again to change them: it keeps key, data and the settings that you added, and restarts the
    replica.
    """
    if new_key and key_file is not None:
        raise click.UsageError("--new-key is for the first machine, --key-file for the others")
    if token_file is not None and not (gateway or etcd):
        raise click.UsageError("--token-file needs --gateway or --etcd")
    if etcd_port is not None and not etcd:
        raise click.UsageError("--etcd-port needs --etcd")
    if [key_file, token_file, restic].count("-") > 1:
        raise click.UsageError("only one file can be standard input (`-`); name the others")

    try:
        options = {"name": name, "servers": servers, "http": metrics}
        checked = configuration_from({**options, "listen": "[::]:6000", "insecure": "1"})
        wanted = MachineSettings(
            name,
            dict(checked.servers),
            Path(sysconfig.get_path("scripts")),
            key=_read("--key-file", key_file),
            may_create_key=new_key,
            metrics=checked.http and str(checked.http),
            has_gateway=gateway,
            token=_read("--token-file", token_file),
            has_backups=backups or restic is not None,
            restic=_read("--restic", restic),
            has_etcd=etcd,
            etcd_port=etcd_port,
        )

        if root is None:
            _set_up(wanted)
        else:
            files = machine_files(root, wanted)
            installation.write_files(root, files)
            written = [str(root / path) for path in files]
            click.echo("\n".join(written))
    except (ConfigurationError, TextError) as error:
        raise WrongSettings(f"nothing was changed: {error}") from None
    except (RaftudpError, OSError) as error:
        raise click.ClickException(f"the setup is not complete: {error}") from None

    if etcd:
        _warn_of_dropped_restrictions(root or Path("/"))


def _warn_of_dropped_restrictions(root: Path) -> None:
    own = root / _ETCD_FILE
    for path in SETTINGS_OF_ETCD:
        for text in dropped_restrictions(variables_in(root / path), variables_in(own)):
            click.echo(f"Warning: {root / path}: {text} in {own}.", err=True)


def _read(option: str, path: str | None) -> str | None:
    if path is None:
        return None

    try:
        if path == "-":
            data = read_rest(sys.stdin.buffer, KEY_FILE_BYTES_MAXIMUM, path)
        else:
            data = read_limited(path, KEY_FILE_BYTES_MAXIMUM)
        text = decode(data)
    except (OSError, TextError) as error:
        why = getattr(error, "strerror", None) or error
        raise ConfigurationError(f"{option} {path} can't be read ({why})") from None

    if not text.strip():
        raise ConfigurationError(f"{option} {path} is empty. Copy it again")
    return text


def _set_up(wanted: MachineSettings) -> None:
    installation.require_suitable_machine(wanted.programs)
    if wanted.restic is not None:
        installation.require_restic()

    root = Path("/")
    files = machine_files(root, wanted)
    if etcd_file := files.get(_ETCD_FILE):
        _require_rights_of_certificates(etcd_file.text)

    etcd_address = None
    if wanted.has_etcd:
        etcd_address = listening_address(files[_ETCD_FILE].text)
    if etcd_address:
        etcd_api(EtcdSettings())  # fails if the gateway's packages are not installed
        _require_free_port(etcd_address)

    if not _is_own_address(wanted.servers[wanted.name]):
        click.echo(
            f"Warning: {wanted.servers[wanted.name]} is no address of this machine. That is right"
            " only behind NAT. Otherwise correct --name or --servers.",
            err=True,
        )

    installation.write_files(root, files, installation.create_user())
    services = installation.start_services(wanted, files)
    is_empty = _wait_for_replica(wanted.name, files[f"{SETTINGS}/{wanted.name}.env"].text)
    if etcd_address:
        _wait_for_etcd(etcd_address)

    click.echo(f"Started {', '.join(services)}.")
    click.echo(
        f"The firewall must admit the other machines and all clients to UDP port {wanted.port}."
    )
    if etcd_address:
        _tell_of_etcd(etcd_address, files[_ETCD_FILE].text)
    if wanted.restic is not None:
        click.echo("When the cluster has its data, try the upload:\nsystemctl start raftudp-backup")

    if TOKEN in files:
        users = "the gateway" if f"{SETTINGS}/http.env" in files else "etcd's API"
        click.echo(f"The administrator's token for {users} is in /{TOKEN}.")
    if f"{COMMANDS}/raftudp" not in files:
        variables = f"RAFTUDP_SERVERS={wanted.servers_text} RAFTUDP_KEY_FILE=/{KEY}"
        click.echo(f"Commands need these settings:\nexport {variables} RAFTUDP_MARKER=/{MARKER}")
    if is_empty:
        click.echo("When all machines are set up, this shows the next step:\nraftudp status")


def _require_rights_of_certificates(settings: str) -> None:
    """Refuse settings with which the etcd gateway would not start again."""
    values = _values_in(settings)
    is_required = bool(click.BOOL.str_to_bool(values.get("CLIENT_CERT_AUTH", "")))
    own = EtcdSettings(values.get("ANONYMOUS_TOKEN"), client_cert_auth=is_required)
    try:
        own.require_rights_of_certificates(has_users_file=bool(values.get("USERS_FILE")))
    except ConfigurationError as error:
        raise ConfigurationError(f"in /{_ETCD_FILE}, {error}") from None


def _is_own_address(address: str) -> bool:
    try:
        found = socket.getaddrinfo(parse_host_port(address).host, 0, type=socket.SOCK_DGRAM)
        family, kind, _, _, place = found[0]
        with socket.socket(family, kind) as probe:
            probe.bind(place)
    except OSError:
        return False
    return True


def _require_free_port(address: HostPort) -> None:
    """Refuse to go on if another program has the etcd gateway's port."""
    # Often etcd itself still has the port. It would look as if the new gateway had started.
    try:
        listen_on(address).close()
    except OSError as error:
        if error.errno == errno.EADDRINUSE and not installation.is_running(GATEWAY_UNITS[ETCD]):
            raise ConfigurationError(
                f"another program listens at {address}, perhaps etcd. Stop it, or choose another"
                " port with --etcd-port"
            ) from None


def _wait_for_etcd(address: HostPort) -> None:
    """Wait until the etcd gateway listens."""
    # The gateway listens when it has accepted its settings.
    deadline_s = time.monotonic() + ANSWER_TIMEOUT_S
    while True:
        try:
            socket.create_connection(_reachable(address), ANSWER_TIMEOUT_S).close()
        except OSError:
            if time.monotonic() >= deadline_s:
                raise RaftudpError(
                    f"the etcd gateway does not listen at {address}. Its settings are in"
                    f" /{_ETCD_FILE}, and its log says more:\n"
                    "journalctl -u raftudp-etcd -n 20"
                ) from None
            time.sleep(PAUSE_S)
        else:
            return


def _tell_of_etcd(address: HostPort, settings: str) -> None:
    click.echo(f"etcd's API listens at {address}. Admit your programs to that TCP port.")
    if not re.search(r"^\s*RAFTUDP_TLS_CERTIFICATE_FILE=.", settings, re.MULTILINE):
        click.echo(
            "It has no TLS, so others in the network can read passwords and values. To add TLS,"
            f" edit /{_ETCD_FILE}."
        )

    values = _values_in(settings)
    if values.get("ANONYMOUS_TOKEN") == ADMINISTRATOR and values.get("TLS_CLIENT_CA_FILE"):
        click.echo(
            "Warning: a certificate with an unknown name has all rights. Declare the certificates"
            f" in RAFTUDP_USERS_FILE, without RAFTUDP_ANONYMOUS_TOKEN, in /{_ETCD_FILE}.",
            err=True,
        )


def _values_in(settings: str) -> dict[str, str]:
    """The variables in a file of settings, by their names without `RAFTUDP_`."""
    return dict(re.findall(r"^\s*RAFTUDP_(\w+)=[\"']?([^\"'\s]*)", settings, re.MULTILINE))


def _reachable(listening: HostPort) -> HostPort:
    is_everywhere = listening.host in ("::", "0.0.0.0")  # noqa: S104  # no bind
    return listening._replace(host="127.0.0.1") if is_everywhere else listening


def _wait_for_replica(name: str, settings: str) -> bool:
    """Wait until the replica answers, and return True if it belongs to no cluster yet.

    The wait is needed because systemd reports success before the replica has checked its settings.
    """
    listening = listening_address(settings)
    assert listening is not None, "`machine_files` writes it"
    address = str(_reachable(listening))
    with Client([address], key_file=f"/{KEY}") as client:
        outcome = client.ask_status([address], timeout=ANSWER_TIMEOUT_S)[address]
    if not isinstance(outcome, Reported):
        raise RaftudpError(
            f"{name} does not answer yet. It may still read its data. Its log says more:\n"
            f"journalctl -u raftudp@{name} -n 20"
        )
    return outcome.answer.cluster is None
