"""The methods that both clients share."""

from raftudp.client.methods import _to_each
from raftudp.formats.wire.client_messages import Status


def test_a_string_names_one_server() -> None:
    """Its letters must not be looked up as host names."""
    assert _to_each("127.0.0.1:1", Status(0), 1) == _to_each(["127.0.0.1:1"], Status(0), 1)
