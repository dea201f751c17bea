"""Replacements that several planted bugs use."""

from collections.abc import Callable

from raftudp.core.consensus.messages import AddressedMessage, Message
from raftudp.core.consensus.server import Server
from raftudp.core.consensus.state import State
from raftudp.simulation.planted_bugs.planting import Patch, Patches


def always(*_: object, **__: object) -> bool:
    """A replacement for a condition. It always returns True."""
    return True


def rewriting(rewrite: Callable[[State, Message], Message]) -> Patches:
    """Return patches that pass each incoming message through `rewrite` before a server handles
    it.
    """
    receive_message = Server._receive_message

    def take_rewritten(server: Server, addressed: AddressedMessage, now_us: int) -> None:
        message = rewrite(server._state, addressed.message)
        receive_message(server, addressed._replace(message=message), now_us)

    return (Patch(Server, "_receive_message", take_rewritten),)
