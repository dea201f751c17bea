"""Where the marker file can be, as `--marker` gives it: a file, or a ConfigMap of Kubernetes."""

import re
import shlex
from pathlib import Path
from typing import Final

from raftudp.errors import ConfigurationError
from raftudp.system.kubernetes.api import KubernetesApi
from raftudp.system.kubernetes.config_map_names import CONFIG_MAP
from raftudp.system.marker.config_map_marker import ConfigMapMarker
from raftudp.system.marker.content import Marker
from raftudp.system.marker.file_marker import FileMarker

_LIKE_CONFIG_MAP: Final = re.compile(r"config[-_ ]?maps?\s*:", re.IGNORECASE)


def marker_at(place: str, setting: str = "--marker") -> Marker:
    """The marker file at `FILE` or `configmap:NAMESPACE/NAME`.

    Raises ConfigurationError, whose text begins with `setting` unless that is empty.
    """
    if not Path(place).name:
        raise ConfigurationError(f"{setting} {place!r} names no file; give a file's path".lstrip())

    is_config_map = place.startswith(CONFIG_MAP)
    if not is_config_map:
        is_misspelt_config_map = _LIKE_CONFIG_MAP.match(place) and not Path(place).exists()
        if not is_misspelt_config_map:
            return FileMarker(place)

    subject = f"{setting} {place}" if setting else place
    namespace, _, name = place.removeprefix(CONFIG_MAP).partition("/")
    if not is_config_map or not namespace or not name or "/" in name:
        raise ConfigurationError(
            f"{subject}: not valid; write a ConfigMap as {CONFIG_MAP}NAMESPACE/NAME"
        )

    api = KubernetesApi.of_this_pod()
    if api is None:
        raise ConfigurationError(
            f"{subject}: a ConfigMap can only be used in a pod with a service account. Run"
            " the command in the pod of a replica, which has all settings. With its name for"
            f" POD:\nkubectl exec -n {shlex.quote(namespace)} -ti POD -- raftudp --help"
        )
    return ConfigMapMarker(api, namespace, name)
