"""The limits for data and history follow the memory limit of a running replica."""

from __future__ import annotations

from collections.abc import Callable
from unittest.mock import Mock

import pytest

from raftudp.core.store.commands import Put
from raftudp.core.store.keys import history
from raftudp.limits import KIB, MIB
from raftudp.server.runtime import memory_limits, replica_process
from raftudp.server.runtime.configuration import configuration_from
from raftudp.server.runtime.key_files.replica_keys import ReplicaKeys
from raftudp.server.runtime.log.telemetry import Telemetry
from tests.in_memory_cluster import SETTLING_US, InMemoryCluster, one_replica

SETTINGS = {"name": "ss-0", "listen": "127.0.0.1:6000", "servers": "ss-0=127.0.0.1:6000"}
VALUE = bytes(32 * KIB)


def resizer(
    cluster: InMemoryCluster, monkeypatch: pytest.MonkeyPatch, **settings: str
) -> Callable[[int], bool]:
    """Return a function that changes the memory limit, runs the leader's periodic tasks, and
    returns whether the replica then reports a full store.
    """
    replica, telemetry = cluster.leader().replica, Telemetry("ss-0")
    monkeypatch.setattr(memory_limits, "control_groups", lambda *_: ["a group"])
    configuration = configuration_from(SETTINGS | settings)
    _, run = replica_process._periodic_tasks(
        configuration, replica, Mock(), telemetry, ReplicaKeys(None)
    )

    def resize(memory_bytes: int) -> bool:
        monkeypatch.setattr(memory_limits, "memory_maximum", lambda: memory_bytes)
        run()
        cluster.leader().check_announced(cluster.now_us)
        cluster.run(SETTLING_US)
        telemetry.handle_data(replica.data_memory_bytes, replica.service.writes.data_limit)
        return telemetry.is_store_full

    return resize


def test_a_store_is_full_above_a_lowered_limit_until_that_is_raised(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster = one_replica()
    resize = resizer(cluster, monkeypatch)
    cluster.write(Put(b"a", VALUE))
    assert resize(256 * KIB)
    cluster.write(Put(b"b", VALUE))
    assert cluster.value(b"b") is None
    assert not resize(256 * MIB)
    cluster.write(Put(b"b", VALUE))
    assert cluster.value(b"b") == VALUE


def test_the_limit_stays_while_control_groups_cannot_be_read(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster = one_replica()
    resize = resizer(cluster, monkeypatch)
    cluster.write(Put(b"a", VALUE))
    assert resize(256 * KIB)
    monkeypatch.setattr(memory_limits, "control_groups", lambda *_: [])
    assert resize(256 * MIB)


def test_a_limit_that_the_user_has_set_stays(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = one_replica()
    cluster.write(Put(b"a", VALUE))
    assert not resizer(cluster, monkeypatch, data_bytes_maximum="1GiB")(256 * KIB)


@pytest.mark.parametrize("settings", [{}, {"history_bytes_maximum": "80MiB"}])
def test_the_history_shrinks_too_unless_the_user_has_set_its_limit(
    monkeypatch: pytest.MonkeyPatch, settings: dict[str, str]
) -> None:
    cluster = one_replica()
    resize = resizer(cluster, monkeypatch, **settings)
    monkeypatch.setattr(history, "HISTORY_BYTES_DEFAULT_MINIMUM", 0)
    for memory_bytes in (1_024 * MIB, 128 * MIB):  # the second leaves 2 MiB for the history
        resize(memory_bytes)
        for _ in range(200):
            cluster.write(Put(b"a", VALUE))
    assert (cluster.leader().replica.history_reach.size_bytes > 4 * MIB) == bool(settings)
    assert (cluster.leader().state.store.history.deletions.bytes_maximum > MIB) == bool(settings)
