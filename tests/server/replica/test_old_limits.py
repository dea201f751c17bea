"""A leader keeps to the limits of version 0.5.0 while its log has the level of that version."""

import pytest

from raftudp.common.old_data.levels import ONE_REVISION
from raftudp.common.old_data.limits import KEY_BYTES_OLD, VALUE_BYTES_OLD
from raftudp.core.store.commands import Outcome, Put
from raftudp.formats.wire import admin_messages as admin_wire
from raftudp.formats.wire import client_messages as w
from tests.in_memory_cluster import InMemoryCluster, only

LONG = Put(b"b" * (KEY_BYTES_OLD + 1), b"")
LARGE = Put(b"b", bytes(VALUE_BYTES_OLD + 1))


@pytest.mark.parametrize("put", [LONG, LARGE], ids=["key", "value"])
def test_a_larger_command_is_appended_only_at_level_6(put: Put) -> None:
    """The client is told to try again, because the level may be on its way."""
    cluster = InMemoryCluster(1).create_upgraded_cluster()
    client = cluster.connect()
    leader = cluster.leader()
    last = client.ask(leader, w.Status(1), w.StatusAnswer).last_log_index
    assert only(client.execute(put), w.WriteRefused).reason is w.RefusalReason.NOT_READY
    assert client.ask(leader, w.Status(2), w.StatusAnswer).last_log_index == last
    client.command(leader, admin_wire.RaiseLevel(ONE_REVISION))
    assert client.result(put).outcome is Outcome.DONE
