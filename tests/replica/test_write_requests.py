"""The leader proposes only commands that every version of Python decodes."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from raftudp.encoding.records import decode_command, encode_command
from raftudp.feature_level import FLOOR
from raftudp.replica.received import Origin
from raftudp.replica.write_requests import WriteRequests
from raftudp.store.commands import Command, OpenSession, RestoreMachine
from raftudp.store.machines.runner import MachineRunner
from raftudp.store.state_machine import ReplicatedState
from raftudp.wire.client_messages import Write
from tests.client.world import Counter

CLIENT, PROCESS = b"c" * 16, b"p" * 16
RECENT = "STRA\N{LATIN CAPITAL LETTER SHARP S}E"


@pytest.mark.parametrize(
    ("running", "restored", "is_proposed"),
    [("Bank", RECENT, False), (RECENT, RECENT, True), ("Bank", "Zähler", True)],
)
def test_the_class_name_of_a_restore(running: str, restored: str, is_proposed: bool) -> None:
    """A recent letter is accepted only in the name of the class that the replicas have loaded."""
    store = ReplicatedState(decode_command, machine=MachineRunner(type(running, (Counter,), {})()))
    store.apply_command(1, 1, encode_command(Command(CLIENT, 0, 0, 0, OpenSession())))
    store.apply_level(2, FLOOR)
    responses = Mock()
    writes = WriteRequests(
        PROCESS,
        store,
        responses,
        [],
        Mock(),
        lock_queues=Mock(),
        keyspace=Mock(epoch=1),
        log_work=Mock(),
        turns=Mock(),
        budget=Mock(),
        time_of_day_us=lambda: 0,
        note_unversioned=Mock(),
    )
    command = encode_command(Command(CLIENT, 1, 1, 1, RestoreMachine(restored, 0, 0, b"", b"x")))
    writes.receive(Origin(("10.0.0.9", 50_000), CLIENT), Write(PROCESS, 1, (command,)), 0)
    assert bool(writes.core_inputs()) is is_proposed
    assert responses.add_write_refused.called is not is_proposed
