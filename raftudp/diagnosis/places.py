"""Where the user types commands, and where the files of a cluster are. Every client imports this
module.
"""

from collections.abc import Collection
from enum import Enum
from typing import Final, NamedTuple

from raftudp.system.kubernetes.pod_names import is_same_set

CLIENT_POD: Final = "c1"
"""The name of the pod that the Kubernetes manifests create for clients. Advised commands use it
only where it is known to exist.
"""


class Prompt(Enum):
    """Where the user types the advised commands."""

    TERMINAL = "terminal"
    SHELL = "raftudp-shell"
    SHELL_OF_UP = "raftudp up"
    """The shell that `raftudp up` opens. It also has `init` and `recover`."""


class Places(NamedTuple):
    """What advised commands depend on: the paths of a cluster's files (None if unknown), and where
    the user types.
    """

    marker: str | None = None
    key_file: str | None = None
    known_in_pod: tuple[tuple[str, str], ...] | None = None
    """The name and address of each server in the settings of the Kubernetes pod `pod`, or None if
    advised commands don't use `kubectl exec`. Those settings also have the key file and the marker
    file.
    """
    namespace: str | None = None
    """The Kubernetes namespace for advised `kubectl` commands, or None if none is known."""
    pod: str = CLIENT_POD
    """The name of the Kubernetes pod in which advised commands run, if `known_in_pod` is set."""
    prompt: Prompt = Prompt.TERMINAL
    programs: str | None = None
    """The directory of the `raftudp` program, for commands to run in a new terminal whose PATH
    lacks it. If None, commands use the bare name.
    """
    servers_option: str | None = None
    """The value of a shell's --servers option. None under `raftudp up`, whose cluster is found
    without it.
    """
    is_found_up: bool = False
    """Whether the client found a running `raftudp up` by itself, so that its user gave no address
    and no key.
    """
    is_pod_guessed: bool = False
    """Whether `pod` is the pod of a replica other than this process's own, and so may not run."""

    def with_pod_among(self, names: Collection[str]) -> Places:
        """Return these places with a guessed pod replaced by the first of the servers in `names`,
        unless it is one of them. Only servers of the same StatefulSet count.
        """
        if not self.is_pod_guessed or self.pod in names:
            return self
        pods = (name for name in names if is_same_set(name, self.pod))
        return self._replace(pod=next(pods, self.pod))


NOWHERE: Final = Places()
