"""Finds out from the environment of this process where its user types commands."""

import os
import sys
from collections.abc import Iterable, Mapping
from pathlib import Path

from raftudp.common.connection import up_at
from raftudp.common.user_files import absolute_path
from raftudp.diagnosis.places import CLIENT_POD, Places
from raftudp.errors import ConfigurationError
from raftudp.system.kubernetes.config_map_names import CONFIG_MAP, namespace_of
from raftudp.system.kubernetes.pod_names import is_same_set
from raftudp.system.network.addresses import parse_named_servers


def places_of(
    marker: str | None,
    key_file: str | os.PathLike[str] | None,
    environment: Mapping[str, str] = os.environ,
    parent_process: int | None = None,
) -> Places:
    """Return the `Places` for advised commands, with the absolute paths of the marker file and the
    key file that the user gave.

    A process that was started by `kubectl exec` has no parent process in its container. Its user is
    outside the pod, and needs commands that begin with `kubectl`. Such commands omit the options
    that the pod's settings contain.
    """
    key = None if key_file is None else str(key_file)
    places = Places(_absolute(marker), _absolute(key))

    parent = os.getppid() if parent_process is None else parent_process
    given = (marker, key)
    settings = (environment.get("RAFTUDP_MARKER"), environment.get("RAFTUDP_KEY_FILE"))
    if parent != 0 or marker is None or not marker.startswith(CONFIG_MAP) or given != settings:
        return places

    try:
        servers = parse_named_servers(environment.get("RAFTUDP_SERVERS", ""))
    except ConfigurationError:
        return places

    names = [name for name, _ in servers]
    this_pod = environment.get("HOSTNAME", "")
    places = places._replace(known_in_pod=servers, namespace=namespace_of(marker))
    if this_pod in (CLIENT_POD, *names) or is_same_set(this_pod, names[0]):
        return places._replace(pod=this_pod)

    # The pod of a Job ends with its command.
    return places._replace(pod=names[0], is_pod_guessed=True)


def _absolute(path: str | None) -> str | None:
    """Make a file's path absolute. None and the location of a ConfigMap are returned unchanged."""
    return path if path is None or path.startswith(CONFIG_MAP) else absolute_path(path)


def programs_directory() -> str | None:
    """Return the directory of the `raftudp` program in the current virtual environment, or None if
    there is none. A new terminal does not have that directory in its PATH.
    """
    directory = Path(sys.prefix) / "bin"
    is_environment = sys.prefix != sys.base_prefix
    return str(directory) if is_environment and (directory / "raftudp").exists() else None


def pod_for_commands(environment: Mapping[str, str], this_pod: str) -> str:
    """Return the name of the pod in which to run administrative commands.

    The result is `this_pod` if its RAFTUDP_MARKER setting names a ConfigMap, so that commands there
    can write the marker. Otherwise it is the client pod, because older manifests give that setting
    only to the client pod.
    """
    marker = environment.get("RAFTUDP_MARKER", "")
    return this_pod if marker.startswith(CONFIG_MAP) else CLIENT_POD


def is_started_by_up(places: Places, addresses: Iterable[str]) -> bool:
    """Whether `raftudp up` runs the servers at `addresses`, regardless of whether the client
    discovered them or the user listed them.
    """
    up = up_at(",".join(addresses))
    return places.is_found_up or (up is not None and up.key_file == places.key_file)
