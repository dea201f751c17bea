"""Computes the contents of the files that `raftudp setup` installs. This module writes nothing."""

import ipaddress
import re
import secrets
import shlex
from collections.abc import Mapping
from importlib import resources
from pathlib import Path
from typing import Final, NamedTuple

from raftudp.common.user_text import decode
from raftudp.errors import ConfigurationError
from raftudp.formats.wire.envelope import KeyRing
from raftudp.operations.administration.restic import missing_settings
from raftudp.server.runtime.key_files.key_creation import new_key_text
from raftudp.system.network.addresses import HostPort, parse_host_port

USER: Final = "raftudp"
SETTINGS: Final = "etc/raftudp"
KEY: Final = f"{SETTINGS}/key"
TOKEN: Final = f"{SETTINGS}/token"
RESTIC: Final = f"{SETTINGS}/restic.conf"
MARKER: Final = "var/lib/raftudp-marker/marker"
UNITS: Final = "etc/systemd/system"
COMMANDS: Final = "usr/local/bin"
PROGRAMS_IN_UNITS: Final = "/opt/raftudp/bin"
ETCD: Final = "etcd-api"
OTHER_SETTINGS: Final = ("http", ETCD, "backup")
"""The names, without `.env`, of the settings files of the gateways and the backup job in
/etc/raftudp. Any other `.env` file there is taken to be a replica's.
"""
GATEWAY_UNITS: Final = {"http": "raftudp-http.service", ETCD: "raftudp-etcd.service"}
"""Maps the name of each gateway's settings file, without `.env`, to its systemd unit."""
ETCD_PORT: Final = 2379
TOKEN_BYTES: Final = 32
SECRET_MODE: Final = 0o640
"""The mode of secret files: only root and the group of the services can read them."""
_EVERYWHERE: Final = "::"
_ETCD_HINTS: Final = f"""\
# After a change of this file: systemctl restart raftudp-etcd
# The group raftudp must be able to read the files below. The gateway notices when they change.
#RAFTUDP_TLS_CERTIFICATE_FILE=/{SETTINGS}/tls/server.crt
#RAFTUDP_TLS_KEY_FILE=/{SETTINGS}/tls/server.key
#RAFTUDP_TLS_CLIENT_CA_FILE=/{SETTINGS}/tls/ca.crt
# CLIENT_CERT_AUTH needs USERS_FILE, which declares the rights of each certificate.
#RAFTUDP_CLIENT_CERT_AUTH=true
#RAFTUDP_USERS_FILE=/{SETTINGS}/users.toml
# If your authority has a revocation list, add RAFTUDP_CLIENT_CRL_FILE=/{SETTINGS}/tls/ca.crl
"""
_COMMAND_HEADER: Final = (
    "#!/bin/sh\n# Written by `raftudp setup`: the program with this cluster's settings.\n"
)


class MachineSettings(NamedTuple):
    """The configuration of one machine, as requested with the options of `raftudp setup`."""

    name: str
    servers: Mapping[str, str]
    """The `host:port` of each server, by name."""
    programs: Path
    """The directory of the program `raftudp`."""
    key: str | None = None
    """The content of the cluster's key file. None keeps the machine's existing key, or creates one
    if there is none and `may_create_key` is set.
    """
    may_create_key: bool = False
    metrics: str | None = None
    has_gateway: bool = False
    token: str | None = None
    has_backups: bool = False
    has_etcd: bool = False
    etcd_port: int | None = None
    """The port of the etcd gateway. None keeps the machine's present port, or uses `ETCD_PORT`."""
    restic: str | None = None
    """The environment variables for restic, as lines of NAME=VALUE. None leaves the machine's
    restic settings, if any, unchanged.
    """

    @property
    def gateways(self) -> dict[str, bool]:
        """Whether each of `GATEWAY_UNITS` is asked for."""
        return {"http": self.has_gateway, ETCD: self.has_etcd}

    @property
    def port(self) -> int:
        """The UDP port of this machine's replica."""
        return parse_host_port(self.servers[self.name]).port

    @property
    def servers_text(self) -> str:
        """The servers as in RAFTUDP_SERVERS."""
        return ",".join(f"{name}={address}" for name, address in self.servers.items())


class MachineFile(NamedTuple):
    """The content and mode of a file to write. It belongs to root, and gets the group of the
    services unless all users may read it.
    """

    text: str
    mode: int = 0o644


def machine_files(root: Path, wanted: MachineSettings) -> dict[str, MachineFile]:
    """Return the files that `raftudp setup` must write, by their path below `root`. The
    administrator's additions to existing settings files are kept. Raises ConfigurationError.
    """
    _require_only_replica(root, wanted.name)

    servers = {"RAFTUDP_SERVERS": wanted.servers_text}
    replica = dict(servers)
    if wanted.metrics:
        replica["RAFTUDP_HTTP"] = wanted.metrics

    files = {KEY: MachineFile(_key(root, wanted), SECRET_MODE)}
    settings = {wanted.name: replica}
    units = ["raftudp@.service", "raftudp-retry@.service"]

    for name, is_wanted in wanted.gateways.items():
        if has_part(root, name, is_wanted=is_wanted):
            settings[name] = servers
            units += [GATEWAY_UNITS[name]]
    if settings.keys() & GATEWAY_UNITS:
        token = wanted.token or _existing(root, TOKEN) or secrets.token_hex(TOKEN_BYTES) + "\n"
        files[TOKEN] = MachineFile(token, SECRET_MODE)

    if has_part(root, "backup", is_wanted=wanted.has_backups):
        settings["backup"] = servers
        units += ["raftudp-backup.service", "raftudp-backup.timer", "raftudp-backup-retry.service"]
        units += ["raftudp-backup-expect.service"]
    if wanted.restic is not None:
        files[RESTIC] = MachineFile(_restic_settings(wanted.restic), 0o600)  # systemd reads it

    for name, values in settings.items():
        path = f"{SETTINGS}/{name}.env"
        text = _existing(root, path)
        if name == wanted.name:
            text = _with_listening_port(text, wanted.port)
        elif name == ETCD:
            text = _with_etcd_address(text or _ETCD_HINTS, wanted)
        files[path] = MachineFile(_with_values(text, values), SECRET_MODE)

    for unit in units:
        _require_unmasked(root / UNITS / unit)
        text = (resources.files("raftudp.operations.systemd") / "units" / unit).read_text("utf-8")
        text = text.replace(PROGRAMS_IN_UNITS, str(wanted.programs))
        files[f"{UNITS}/{unit}"] = MachineFile(text)

    for program in ("raftudp", "raftudp-shell"):
        if _is_free_for_command(root / COMMANDS / program):
            files[f"{COMMANDS}/{program}"] = MachineFile(_command(program, wanted), 0o755)
    return files


def has_part(root: Path, name: str, *, is_wanted: bool) -> bool:
    """Whether to set up the optional service `name`: it is wanted, or its settings file exists."""
    # A gateway or a timer that was set up before gets the new list of servers too.
    return is_wanted or (root / SETTINGS / f"{name}.env").exists()


def _require_only_replica(root: Path, name: str) -> None:
    if name in OTHER_SETTINGS or not re.fullmatch(r"[A-Za-z0-9][\w.-]*", name, re.ASCII):
        raise ConfigurationError(
            f"--name {name}: this can't be the name of a service. Use letters, digits and hyphens,"
            " but not `http`, `etcd-api` or `backup`"
        )
    others = {path.stem for path in (root / SETTINGS).glob("*.env")} - set(OTHER_SETTINGS)
    if others and name not in others:
        other = min(others)
        raise ConfigurationError(
            f"this machine has the replica {other} already, and each replica needs a machine of its"
            f" own. Use --name {other}. Or, if that name was a mistake, remove it first:\n"
            f"systemctl disable --now raftudp@{other} && rm /{SETTINGS}/{other}.env"
        )


def _require_unmasked(unit: Path) -> None:
    """Refuse a unit that is masked."""
    # A masked unit is a link to /dev/null. Writing follows links, and would replace the device.
    if unit.is_symlink() and unit.exists() and not unit.is_file():
        raise ConfigurationError(
            f"{unit.name} is masked, so it can't be updated. You can mask it again afterwards."
            f" Run this, and then the same command again:\nsystemctl unmask {unit.name}"
        )


def _key(root: Path, wanted: MachineSettings) -> str:
    present = _existing(root, KEY)
    if not present and wanted.key is None and not wanted.may_create_key:
        raise ConfigurationError(
            f"this machine has no key yet. On the first machine, add --new-key. On all others, add"
            f" --key-file with a copy of its /{KEY}"
        )

    texts = [text for text in (present, wanted.key) if text] or [new_key_text()]
    # Comparing the derived application keys ignores differences in how the files are written.
    application_keys = {KeyRing.parse(text).application_text() for text in texts}
    if len(application_keys) > 1:
        raise ConfigurationError(
            f"/{KEY} has another key than --key-file. To keep it, leave out --key-file. If it is"
            " not the key of this cluster, delete it first"
        )
    return texts[0]


def _restic_settings(text: str) -> str:
    """Convert restic's settings to the form that systemd reads. Errors quote no line, because it
    may be a secret.
    """
    lines = [line.strip().removeprefix("export ") for line in text.splitlines()]
    variables = {}
    for number, line in enumerate(lines, 1):
        if found := re.fullmatch(r"(\w+)=(.*)", line, re.ASCII):
            variables[found[1]] = found[2].strip("\"'")
        elif line and not line.startswith("#"):
            raise ConfigurationError(f"--restic: write line {number} of the file as NAME=VALUE")

    if missing := missing_settings(variables):
        raise ConfigurationError(f"--restic: add {' and '.join(missing)} to the file")
    return "".join(f"{line}\n" for line in lines)


def _existing(root: Path, path: str) -> str:
    """The text of a file; empty if there is none."""
    try:
        return decode((root / path).read_bytes())
    except FileNotFoundError:
        return ""


def listening_address(settings: str) -> HostPort | None:
    """Parse RAFTUDP_LISTEN from the text of a settings file. Returns None if no `host:port` is set,
    and raises ConfigurationError if the address is invalid.
    """
    found = re.findall(r"^\s*RAFTUDP_LISTEN=[\"']?(.+:\d+)", settings, re.MULTILINE)
    return parse_host_port(found[-1]) if found else None


def _with_listening_port(text: str, port: int) -> str:
    """Return the settings file `text` with the port of RAFTUDP_LISTEN set to `port`."""
    # The administrator may have chosen one address to listen on. It stays.
    chosen = listening_address(text)
    host = chosen.host if chosen else _EVERYWHERE
    address = HostPort(host, port)
    return _with_values(text, {"RAFTUDP_LISTEN": str(address)})


def _with_etcd_address(text: str, wanted: MachineSettings) -> str:
    """Return the settings file `text` with RAFTUDP_LISTEN set to the etcd gateway's address.

    The gateway listens on the replica's IP address, unless the administrator has chosen another
    address. If the replica has a host name instead, the gateway listens on all addresses, because
    that name may resolve to a loopback address on this machine.
    """
    host = parse_host_port(wanted.servers[wanted.name]).host
    try:
        ipaddress.ip_address(host)
    except ValueError:
        host = _EVERYWHERE

    port = ETCD_PORT
    if before := listening_address(text):
        port = before.port
        # If `setup` has written the host, the file's earlier list of servers has it too.
        if f"{wanted.name}={before}".removesuffix(str(port)) not in text:
            host = before.host

    address = HostPort(host, wanted.etcd_port or port)
    return _with_values(text, {"RAFTUDP_LISTEN": str(address)})


def _with_values(text: str, values: Mapping[str, str]) -> str:
    """Return the settings file `text` with the variables in `values` set. Other lines are kept."""
    lines = [f"{name}={value}" for name, value in values.items()]
    for line in text.splitlines():
        variable, _, _ = line.partition("=")
        if variable.strip() not in values:
            lines.append(line)
    return "".join(f"{line}\n" for line in lines)


def _is_free_for_command(path: Path) -> bool:
    """Whether `setup` may write its wrapper script to `path`: nothing is there, or an earlier
    wrapper script is.
    """
    # The program itself may be installed there.
    if path.is_symlink():
        return False
    if not path.exists():
        return True
    return path.read_bytes().startswith(_COMMAND_HEADER.encode())


def _command(program: str, wanted: MachineSettings) -> str:
    return (
        f"{_COMMAND_HEADER}"
        'if [ -z "${RAFTUDP_SERVERS:-}" ]; then\n'
        f"  export RAFTUDP_SERVERS={shlex.quote(wanted.servers_text)}\n"
        f'  export RAFTUDP_KEY_FILE="${{RAFTUDP_KEY_FILE:-/{KEY}}}"\n'
        f'  export RAFTUDP_MARKER="${{RAFTUDP_MARKER:-/{MARKER}}}"\n'
        "fi\n"
        f'exec {shlex.quote(str(wanted.programs / program))} "$@"\n'
    )
