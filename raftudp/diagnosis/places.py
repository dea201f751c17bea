"""Where the user types, and where the files of a cluster are. Every client loads this."""

from enum import Enum
from typing import Final, NamedTuple

CLIENT_POD: Final = "c1"
"""The pod that the manifests create for clients. It is named only where it is known to exist."""


class Prompt(Enum):
    """Where the user types the advised commands."""

    TERMINAL = "terminal"
    SHELL = "raftudp-shell"
    SHELL_OF_UP = "raftudp up"
    """The shell that `raftudp up` opens. It also has `init` and `recover`."""


class Places(NamedTuple):
    """The paths of a cluster's files, for commands. None if unknown."""

    marker: str | None = None
    key_file: str | None = None
    known_in_pod: tuple[tuple[str, str], ...] | None = None
    """Only on Kubernetes: the servers in the settings of `pod`. Commands run in that pod, whose
    settings also have the key file and the marker file.
    """
    namespace: str | None = None
    """Only on Kubernetes: the namespace of the cluster."""
    pod: str = CLIENT_POD
    """Only on Kubernetes: the pod in which commands run."""
    prompt: Prompt = Prompt.TERMINAL
    programs: str | None = None
    """The directory of `raftudp`, if a new terminal does not find the program."""
    servers_option: str = ""
    """The value of a shell's --servers option. Empty under `raftudp up`, whose cluster is found
    without it.
    """
    is_found_up: bool = False
    """Whether a client has found a `raftudp up`, so that its user chose no address and no key."""


NOWHERE: Final = Places()
