"""What a session learns from the link that carries its datagrams."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final


@dataclass(frozen=True, slots=True, kw_only=True)
class LinkFacts:
    """What a link knows about this machine and the addresses of servers. The session has no socket,
    and uses these facts mainly to explain errors. Each function takes a server's `host:port`.
    """

    resolution_problem: Callable[[str], str | None] = lambda _server: None
    """Returns why the server's host name can't be resolved, if a problem is known."""
    send_error: Callable[[str], str | None] = lambda _server: None
    """Returns why this machine can't send datagrams to the server, if an error is known."""
    aliases_of: Callable[[str], frozenset[str]] = lambda _server: frozenset()
    """Returns the other known `host:port` that lead to the server's IP address and port."""
    has_key: bool = True
    """Whether the client has a shared key and encrypts its datagrams."""
    is_in_pod: bool = False
    """Whether the client runs in a pod of Kubernetes."""


NO_PROBLEMS: Final = LinkFacts()
"""The facts of a link that can reach every server."""
