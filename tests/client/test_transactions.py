"""Transactions in a session."""

import pytest

from raftudp.client import calls
from raftudp.client.results import Transacted
from raftudp.core.store.commands import Transaction
from raftudp.errors import InvalidRequest
from raftudp.formats.wire.client_messages import Write
from raftudp.limits import COMMAND_BYTES_MAXIMUM, MIB, TRANSACTION_KEYS_MAXIMUM
from tests.client.world import SessionWorld


@pytest.mark.thorough
def test_a_large_transaction_travels_in_parts() -> None:
    """It is one command, however many datagrams and log entries it needs."""
    world = SessionWorld()
    outcome = world.ask(calls.transact(put={"a": bytes(MIB), "b": bytes(MIB - 1000)}))
    assert isinstance(outcome, Transacted) and outcome.done
    items = [world.state.machine.get(key) for key in (b"a", b"b")]
    assert [item and item.revision for item in items] == [outcome.revision] * 2
    assert any(isinstance(request, Write) for request in world["ss-0"].received)


@pytest.mark.parametrize(
    ("operation", "text"),
    [
        (calls.transact(put={"a": "1"}, delete=["a"]), "only once: b'a'"),
        (calls.transact(put={"a": "1", b"a": "2"}), "only once: b'a'"),
        (calls.transact(delete=["a", "a"]), "only once: b'a'"),
        (calls.transact({"": "1"}), "1 to 4096 bytes"),
        (calls.transact({"a": -1}), "-1 is not a valid revision"),
        (
            calls.transact(delete=map(str, range(TRANSACTION_KEYS_MAXIMUM + 1))),
            "at most 4,096 expectations and changes, not 4,097",
        ),
        (calls.transact(put=dict.fromkeys("abcd", bytes(MIB))), f"{COMMAND_BYTES_MAXIMUM:,} bytes"),
    ],
)
def test_invalid_transactions_are_not_sent(operation: Transaction, text: str) -> None:
    """The error says what is wrong, and names the limit."""
    with pytest.raises(InvalidRequest) as raised:
        SessionWorld().submit(operation)
    assert text in str(raised.value)


def test_wrong_types_are_refused() -> None:
    """A string is not a list of keys, and True is not a revision."""
    with pytest.raises(InvalidRequest, match="list of keys"):
        calls.transact(delete="abc")
    for wrong in (True, 1.5, [b"a"]):
        with pytest.raises(InvalidRequest):
            calls.transact({"a": wrong})
