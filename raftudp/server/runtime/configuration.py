"""The settings of a replica: their meaning, their defaults and their checks. All problems are
reported at once.
"""

import os
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from raftudp.common.durations import parse_duration
from raftudp.common.machine_memory import default_data_bytes_maximum, memory_maximum
from raftudp.common.program import variable
from raftudp.common.sizes import parse_size, size_text
from raftudp.common.user_files import read_limited, why_not_new, why_odd
from raftudp.common.user_text import decode
from raftudp.core.consensus.configuration import (
    ELECTION_TIMEOUT_MS_MAXIMUM,
    ELECTION_TIMEOUT_MS_MINIMUM,
    HEARTBEAT_MS,
)
from raftudp.core.state_machines.loading import find_machine
from raftudp.core.state_machines.protocol import StateMachine
from raftudp.core.store.keys.history import default_history_bytes
from raftudp.core.store.user_machine.runner import MachineRunner
from raftudp.errors import ConfigurationError, KeyFileError, TextError
from raftudp.formats.wire.envelope import KeyRing
from raftudp.formats.wire.keys import COPY_ADVICE
from raftudp.limits import (
    BODY_BYTES_MINIMUM,
    DATAGRAM_BYTES_LOOPBACK,
    DATAGRAM_BYTES_MAXIMUM,
    DATAGRAM_BYTES_MINIMUM,
    ENVELOPE_BYTES_MAXIMUM,
    KEY_FILE_BYTES_MAXIMUM,
    MIB,
)
from raftudp.server.replica.guards.data_limit import UNLIMITED
from raftudp.system.marker.content import Marker
from raftudp.system.marker.locations import marker_at
from raftudp.system.network.addresses import (
    HostPort,
    check_name,
    is_loopback,
    is_short_form,
    parse_host_port,
    parse_listening_place,
    parse_named_servers,
)
from raftudp.system.network.binding import WILDCARDS, bound_host

DEFAULTS: Final[Mapping[str, str]] = {
    "heartbeat_ms": str(HEARTBEAT_MS),
    "election_timeout_ms": f"{ELECTION_TIMEOUT_MS_MINIMUM}-{ELECTION_TIMEOUT_MS_MAXIMUM}",
    "stop_timeout": "5",
    "last_copy_timeout": "0",
    "on_stop": "return",
    "log_format": "auto",
    "log_level": "info",
}
"""The default of each setting as text, by option name. It applies if neither the command line nor
the environment has the setting.
"""
ON_STOP: Final = ("return", "leave", "auto")
LOG_FORMATS: Final = ("auto", "json", "text", "console")
LOG_LEVELS: Final = ("debug", "info", "warning", "error")
HEARTBEATS_PER_ELECTION_TIMEOUT: Final = 3
"""The minimum ratio of the shortest election timeout to the heartbeat interval, so that one or two
lost heartbeats start no election.
"""
HISTORY_BYTES_MINIMUM: Final = 16 * MIB
"""The smallest allowed value of `--history-bytes-maximum`. The history of changes must have room
for the values that the largest command replaces.
"""
ELECTION_TIMEOUT_MS_LIMIT: Final = 600_000
STOP_TIMEOUT_S_LIMIT: Final = 3_600.0
LAST_COPY_TIMEOUT_S_LIMIT: Final = 7 * 86_400.0


@dataclass(frozen=True, slots=True)
class Configuration:
    """The settings of one replica."""

    name: str
    """The name of this replica; no default."""
    listen: HostPort
    """Where the UDP socket listens; no default.

    A wildcard ([::], 0.0.0.0 or no host) accepts messages on every interface. This needs a key.
    """
    servers: tuple[tuple[str, str], ...]
    """The name and `host:port` of every server, including this one, as the others reach it; no
    default.

    A name is resolved again when its server does not answer, so use host names if addresses change.
    A server that is added later with an `--address` of its own need not be in the list of the
    others.
    """
    servers_shared: tuple[tuple[str, str], ...]
    """The name and address of each server in `--servers`, the list that all replicas share. Unlike
    `servers`, it omits this replica if the replica was added only with `--address`.
    """
    http: HostPort | None
    """Where /livez, /readyz and /metrics are served; none by default.

    They are neither encrypted nor authenticated, so do not make them public.
    """
    key_file: Path | None
    """The file with the shared keys, one or two lines; none by default.

    Anyone who can read it has full access to the cluster.
    """
    insecure: bool
    """Accept messages from other machines without a key; off by default.

    Anyone who can reach the port can then read, write and stop the cluster.
    """
    heartbeat_ms: int
    """The longest time between two messages of a leader, in milliseconds.

    With a longer time, failures are detected later. With a shorter one, an idle cluster has more to
    do.
    """
    election_timeout_ms_minimum: int
    """The shortest time without a message of the leader before an election, in milliseconds.

    If the network or the machine pauses for longer, the leader changes without need.
    """
    election_timeout_ms_maximum: int
    """The longest election timeout, in milliseconds.

    If it is close to the minimum, votes are split.
    """
    stop_timeout_s: float
    """How long a stop waits until the others can continue without this replica, in seconds.

    If this is longer than the grace period of the system (Kubernetes: 30 s), the replica is killed.
    """
    last_copy_timeout_s: float
    """How long a shutdown is delayed while the quorum needs the data in this replica's
    memory, in seconds. With 0, only `stop_timeout_s` applies.

    During the delay, an administrator must start other replicas. The timeout must be shorter than
    the grace period after which the system kills the process.
    """
    on_stop: str
    """What a stop means. `return`: the replica comes back. `leave`: it leaves the cluster for good.
    `auto`: the StatefulSet of this pod decides.

    With leave, a replica that is only restarted is removed first, and added again when it is back.
    """
    marker: Marker | None
    """The marker file, which records that a cluster was created; none by default.

    Without it, an empty replica can't tell a cluster that lost all data from a new one.
    """
    own_marker: bool
    """Whether the marker file is local to this machine. If so, this replica updates the file
    itself.
    """
    data_directory: Path | None
    """The directory for data that must survive a restart; none by default, and then the data is
    only in memory.

    Each replica needs a directory of its own. Never share it, or restore an old copy of it.
    """
    machine: Callable[[], StateMachine] | None
    """The user's own state machine, which the cluster runs beside the keys; none by default.

    All replicas need the same one.
    """
    data_bytes_maximum: int
    """The memory that the data may take, in bytes; by default a part of the memory of the container
    or machine (`machine_memory.default_data_bytes_maximum`).

    With a higher limit, all replicas can run out of memory together, and all data is lost.
    """
    history_bytes_maximum: int
    """The memory that the history of changes may take, in bytes; by default a part of the data
    limit (`history.default_history_bytes`).

    With less, watches can resume and reads can go back only a shorter time.
    """
    is_data_limit_given: bool
    """Whether the user has set `data_bytes_maximum`. Otherwise the data limit follows the memory
    limit, up to `data_bytes_maximum`.
    """
    is_history_limit_given: bool
    """Whether the user has set `history_bytes_maximum`. Otherwise it follows the data limit."""
    datagram_bytes: int | None
    """An upper limit for the UDP payload, in bytes; by default `DATAGRAM_BYTES_LOOPBACK`.

    Each path gets the size that it carries without IP fragments.
    """
    log_format: str
    """The format of the log: auto (console on a terminal, else json), json, text or console."""
    log_level: str
    """The lowest level that is logged: debug, info, warning or error.

    With warning or error, changes of the leader and the membership are not logged.
    """
    warnings: tuple[str, ...]
    """The warnings to log about settings that are valid, but probably not what the user meant."""

    @property
    def datagram_bytes_maximum(self) -> int:
        """The largest datagram that this replica sends on any path."""
        return self.datagram_bytes or DATAGRAM_BYTES_LOOPBACK

    @property
    def membership_bytes(self) -> int:
        """The maximum size of a message that carries a membership, in bytes. Such a message is
        never split, so by default it must fit every network path, also to a replica that joins
        later."""
        if self.datagram_bytes is None and not _is_all_loopback(self.listen, self.servers):
            return BODY_BYTES_MINIMUM
        return self.datagram_bytes_maximum - ENVELOPE_BYTES_MAXIMUM


def configuration_from(
    options: Mapping[str, str | None],
    from_environment: Collection[str] = (),
) -> Configuration:
    """Check settings given as text, by option name with underscores. `insecure` is "1" or absent.

    `from_environment` lists the options that came from environment variables, so that errors can
    name the variable. Raises one ConfigurationError with a line for each problem.
    """
    return _Checker(options, from_environment).configuration()


def read_keys(path: Path) -> KeyRing:
    """The cluster keys in a file; raises KeyFileError."""
    try:
        text = decode(read_limited(path, KEY_FILE_BYTES_MAXIMUM))
    except TextError as error:
        raise KeyFileError(
            f"key file {path} can't be read ({error})",
            "save it as UTF-8, or copy it again from another replica",
        ) from error
    except OSError as error:
        why = error.strerror or error
        if isinstance(error, PermissionError):
            advice = f"let the user of this process (ID {os.geteuid()}) read it and its directory"
        else:
            advice = f"{COPY_ADVICE}, or for a new cluster make one with `raftudp keygen {path}`"
        raise KeyFileError(f"key file {path} can't be read ({why})", advice) from error

    try:
        keys = KeyRing.parse(text)
        keys.application_keys()  # refuses an application key
    except KeyFileError as error:
        raise KeyFileError(f"key file {path}: {error.problem}", error.advice) from error
    return keys


class _Checker:
    """Reads all settings and collects the problems."""

    def __init__(
        self, options: Mapping[str, str | None], from_environment: Collection[str]
    ) -> None:
        self._options = {name: value for name, value in options.items() if value is not None}
        self._from_environment = from_environment
        self._problems: list[str] = []
        self._warnings: list[str] = []

    def configuration(self) -> Configuration:
        """Returns the configuration, or raises the error that lists the problems."""
        listen = self._parsed(
            "listen", parse_listening_place, "give HOST:PORT, for example [::]:6000"
        )
        servers_shared = (
            self._parsed("servers", parse_named_servers, "list all servers as NAME=HOST:PORT,...")
            or ()
        )
        servers = self._with_this_one(servers_shared)
        if listen is not None:
            self._warn_if_unreachable(listen, servers)
        election_timeout_ms = self._election_timeout()
        data_bytes = self._size("data_bytes_maximum", default_data_bytes_maximum(memory_maximum()))
        key_file = self._key_file()
        is_local = _is_all_loopback(listen, servers)

        values = Configuration(
            name=self._name(servers),
            listen=listen or HostPort("", 0),
            servers=servers,
            servers_shared=servers_shared,
            http=self._parsed("http", parse_listening_place),
            key_file=key_file,
            insecure=self._flag("insecure"),
            heartbeat_ms=self._heartbeat(election_timeout_ms[0]),
            election_timeout_ms_minimum=election_timeout_ms[0],
            election_timeout_ms_maximum=election_timeout_ms[1],
            stop_timeout_s=self._seconds("stop_timeout", STOP_TIMEOUT_S_LIMIT),
            last_copy_timeout_s=self._seconds("last_copy_timeout", LAST_COPY_TIMEOUT_S_LIMIT),
            on_stop=self._choice("on_stop", ON_STOP),
            marker=self._marker(),
            own_marker=self._own_marker(),
            data_directory=self._path("data_directory"),
            machine=self._parsed("machine", _usable_machine),
            data_bytes_maximum=data_bytes,
            history_bytes_maximum=self._history_bytes(data_bytes),
            is_data_limit_given=self._text("data_bytes_maximum") is not None,
            is_history_limit_given=self._text("history_bytes_maximum") is not None,
            datagram_bytes=self._datagram_bytes(),
            log_format=self._choice("log_format", LOG_FORMATS),
            log_level=self._choice("log_level", LOG_LEVELS),
            warnings=tuple(self._warnings),
        )

        if key_file is None and not values.insecure and not is_local and listen and servers:
            self._problem(
                "key_file",
                "is missing; without a key, only this machine can connect: give the cluster's"
                " key file, or for a new cluster make one with `raftudp keygen FILE` (with"
                " --insecure no key is needed, and anyone who reaches the port can do anything)",
            )
        if self._problems:
            raise ConfigurationError("\n".join(self._problems))
        return values

    def _problem(self, option: str, text: str) -> None:
        self._problems.append(f"{self._named(option)}: {text}")

    def _named(self, option: str) -> str:
        if option in self._from_environment:
            return variable(option)
        return f"--{option.replace('_', '-')}"

    def _text(self, option: str) -> str | None:
        return self._options.get(option, DEFAULTS.get(option))

    def _parsed[T](self, option: str, parse: Callable[[str], T], if_missing: str = "") -> T | None:
        """Return the parsed value of an option, or None if it is absent or invalid. An invalid
        value is recorded as a problem. So is an absent one if `if_missing`, the advice for the
        user, is given."""
        text = self._text(option)
        if text is None and if_missing:
            self._problem(option, f"is missing; {if_missing}")
        try:
            return None if text is None else parse(text)
        except ConfigurationError as error:
            self._problem(option, str(error))
            return None

    def _with_this_one(self, servers: tuple[tuple[str, str], ...]) -> tuple[tuple[str, str], ...]:
        """Return `servers`, with this replica added at its `--address` if `--servers` does not list
        it.
        """
        name = self._text("name")
        address = self._parsed("address", parse_host_port)
        if name is None or address is None or not servers:
            return servers
        listed = dict(servers).get(name)
        if listed is None:
            return (*servers, (name, str(address)))
        if not is_short_form(listed, str(address)):
            self._problem(
                "address", f"{self._named('servers')} has {name} at {listed}, not at {address}"
            )
        # The longer name can be resolved in more places, so the others get that one.
        return tuple((peer, str(address) if peer == name else at) for peer, at in servers)

    def _warn_if_unreachable(self, listen: HostPort, servers: tuple[tuple[str, str], ...]) -> None:
        """Record a warning if other machines may be unable to reach this replica at its listed
        address. This is not an error, because a proxy or NAT may be in between.
        """
        places = {peer: parse_host_port(address) for peer, address in servers}
        name = self._text("name") or ""
        own = places.get(name)
        if own is None or is_loopback(own.host):
            return

        hosts = {place.host for place in places.values()}
        advice = f"Use [::]:{own.port}, unless a proxy or NAT forwards {own} to it."
        if own.host in WILDCARDS and len(hosts) > 1:
            self._warnings.append(
                f"{self._named('servers')}: other machines can't reach {name} at {own}. Give the"
                " address of its machine."
            )
        elif hosts != {listen.host} and is_loopback(host := bound_host(listen.host)):
            self._warnings.append(
                f"{self._named('listen')}: {name} listens on the loopback address {host}, which"
                f" other machines can't reach. {advice}"
            )
        elif listen.port != own.port:
            self._warnings.append(
                f"{self._named('listen')}: {name} listens on port {listen.port}, but its address"
                f" has port {own.port}. {advice}"
            )

    def _name(self, servers: tuple[tuple[str, str], ...]) -> str:
        name = self._text("name")
        if name is None:
            servers_option = self._named("servers")
            self._problem(
                "name", f"is missing; give the name that this replica has in {servers_option}"
            )
            return ""

        try:
            check_name(name)
        except ConfigurationError as error:
            self._problem("name", str(error))
            return name

        if servers and name not in dict(servers):
            names = ", ".join(dict(servers))
            self._problem(
                "name",
                f"{name} is not among {self._named('servers')} ({names}); add it there, or give its"
                f" {self._named('address')}",
            )

        near = [peer for peer, address in servers if is_loopback(parse_host_port(address).host)]
        if name in near and len(near) < len(servers):
            self._problem(
                "servers",
                f"{name} has the loopback address {dict(servers)[name]}, which servers on other"
                " machines can't reach; give an address that they can reach",
            )
        return name

    def _key_file(self) -> Path | None:
        text = self._text("key_file")
        if text is None:
            return None
        if self._is_possible("key_file", text):
            self._parsed("key_file", lambda path: read_keys(Path(path)))
        return Path(text)

    def _marker(self) -> Marker | None:
        text = self._text("marker")
        if text is None or not self._is_possible("marker", text):
            return None
        try:
            return marker_at(text, f"{self._named('marker')}:")
        except ConfigurationError as error:
            self._problems.append(str(error))
            return None

    def _own_marker(self) -> bool:
        is_own = self._flag("own_marker")
        if is_own and self._text("marker") is None:
            self._problem("own_marker", "needs a marker file; name it with --marker FILE")
        return is_own

    def _path(self, option: str) -> Path | None:
        text = self._text(option)
        if text == "":  # an empty path would mean the current directory
            self._problem(option, "is empty; name a directory, or leave the option out")
            return None
        if text is None or not self._is_possible(option, text):
            return None
        return Path(text)

    def _is_possible(self, option: str, path: str) -> bool:
        """Check the path of an option, and return whether it is accepted. A path that looks like
        a mistake is recorded as a problem. If such a path exists, it is used with a warning,
        because an earlier version may have stored data there."""
        why = why_not_new(path)
        if why and not (option == "marker" and self._has_data()):
            self._problem(option, why)
            return False
        if why := why_odd(path):
            self._warnings.append(
                f"{self._named(option)}: {path!r} {why}. This replica uses {Path(path).absolute()},"
                " as earlier versions did. If that is not meant, stop it, move what is there to the"
                " right place, and correct the setting."
            )
        return True

    def _has_data(self) -> bool:
        """Whether the configured data directory exists. If so, an invalid path for the marker file
        must not prevent the start, because the replica may have been set up by an earlier version
        that ignored such a path.
        """
        directory = self._text("data_directory")
        return directory is not None and Path(directory).exists()

    def _flag(self, option: str) -> bool:
        text = (self._text(option) or "").lower()
        if text not in ("", "0", "1", "false", "true", "no", "yes", "off", "on"):
            self._problem(option, f"{text!r} is neither yes nor no")
        return text in ("1", "true", "yes", "on")

    def _seconds(self, option: str, most_s: float) -> float:
        """Parse an option as a duration of up to `most_s` seconds. If the value is invalid, record
        a problem and return 0.
        """
        text = self._text(option) or ""
        try:
            seconds = parse_duration(text)
        except ValueError as error:
            self._problem(option, str(error))
            return 0

        if not 0 <= seconds <= most_s:  # also if it is not a number
            self._problem(option, f"{text!r} is not in the range of 0 to {most_s:,.0f} seconds")
            return 0
        return seconds

    def _whole_number(self, option: str, least: int, most: int) -> int:
        """Parse an option as an integer from `least` to `most`. If the value is invalid, record a
        problem and return `least`.
        """
        text = self._text(option) or ""
        if not text.isascii() or not text.isdigit() or not least <= int(text[:20]) <= most:
            self._problem(option, f"{text!r} is not a whole number from {least} to {most}")
            return least
        return int(text)

    def _election_timeout(self) -> tuple[int, int]:
        text = self._text("election_timeout_ms") or ""
        least, dash, most = text.partition("-")
        try:
            bounds = (int(least), int(most))
        except ValueError:
            bounds = (0, 0)

        if not dash or not 0 < bounds[0] < bounds[1] <= ELECTION_TIMEOUT_MS_LIMIT:
            self._problem(
                "election_timeout_ms",
                f"{text!r} is not MIN-MAX in milliseconds with MIN below MAX, such as"
                f" {DEFAULTS['election_timeout_ms']}",
            )
            return (0, 0)
        return bounds

    def _heartbeat(self, election_timeout_ms_minimum: int) -> int:
        heartbeat_ms = self._whole_number("heartbeat_ms", 1, ELECTION_TIMEOUT_MS_LIMIT)
        if 0 < election_timeout_ms_minimum < HEARTBEATS_PER_ELECTION_TIMEOUT * heartbeat_ms:
            self._problem(
                "heartbeat_ms",
                f"{heartbeat_ms} is too long: the shortest election timeout,"
                f" {election_timeout_ms_minimum} ms, must be at least"
                f" {HEARTBEATS_PER_ELECTION_TIMEOUT} heartbeats; lower one or raise the other",
            )
        return heartbeat_ms

    def _size(self, setting: str, default: int, minimum: int = 1) -> int:
        text = self._text(setting)
        if text is None:
            return default
        try:
            size_bytes = parse_size(text)
        except ValueError as error:
            self._problem(setting, str(error))
            return 0
        if not minimum <= size_bytes <= UNLIMITED:
            self._problem(setting, f"{text!r} is not between {size_text(minimum)} and 4096 PiB")
        return size_bytes

    def _history_bytes(self, data_bytes: int) -> int:
        option = "history_bytes_maximum"
        default = default_history_bytes(data_bytes)
        size = self._size(option, default, HISTORY_BYTES_MINIMUM)
        if size > default and size + data_bytes > (memory := memory_maximum()):
            self._warnings.append(
                f"{self._named(option)}: {size_text(size)} of history and {size_text(data_bytes)}"
                f" of data do not fit into {size_text(memory)} of memory. All replicas may run out"
                " of memory together. Lower the setting, or add memory."
            )
        return size

    def _datagram_bytes(self) -> int | None:
        if self._text("datagram_bytes") is None:
            return None
        return self._whole_number("datagram_bytes", DATAGRAM_BYTES_MINIMUM, DATAGRAM_BYTES_MAXIMUM)

    def _choice(self, option: str, choices: tuple[str, ...]) -> str:
        text = (self._text(option) or "").lower()
        if text not in choices:
            self._problem(option, f"{text!r} is unknown; choose one of {', '.join(choices)}")
        return text


def _is_all_loopback(listen: HostPort | None, servers: tuple[tuple[str, str], ...]) -> bool:
    """Whether this replica only listens on and sends to loopback addresses."""
    hosts = [parse_host_port(address).host for _, address in servers]
    return listen is not None and all(map(is_loopback, [listen.host, *hosts]))


def _usable_machine(name: str) -> Callable[[], StateMachine]:
    machine = find_machine(name)
    MachineRunner(machine())  # checks the object
    return machine
