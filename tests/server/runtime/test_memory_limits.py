"""The limits for data and history follow the memory limit of a running replica."""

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
    cluster: InMemoryCluster,
    monkeypatch: pytest.MonkeyPatch,
    start_bytes: int = 1_024 * MIB,
    **settings: str,
) -> Callable[[int], bool]:
    """Return a function that changes the memory limit, runs the leader's periodic tasks, and
    returns whether the replica then reports a full store. The replica starts with a memory limit of
    `start_bytes`.
    """
    replica = cluster.leader().replica
    telemetry = Telemetry("ss-0")
    monkeypatch.setattr(memory_limits, "control_groups", lambda *_: ["a group"])
    monkeypatch.setattr("raftudp.server.runtime.configuration.memory_maximum", lambda: start_bytes)
    configuration = configuration_from(SETTINGS | settings)
    tasks = replica_process._PeriodicTasks(
        configuration, replica, Mock(), telemetry, ReplicaKeys(None)
    )

    def resize(memory_bytes: int) -> bool:
        monkeypatch.setattr(memory_limits, "memory_maximum", lambda: memory_bytes)
        tasks.run()
        cluster.leader().check_announced(cluster.now_us)
        cluster.run(SETTLING_US)
        telemetry.handle_data(replica.state_machine.memory_bytes, replica.data_limit)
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


def test_the_data_limit_never_exceeds_its_value_at_the_start(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The next pod gets the memory limit of the start again, and must hold the store."""
    cluster = one_replica()
    resize = resizer(cluster, monkeypatch, start_bytes=320 * MIB)
    data_limit = cluster.leader().replica.data_limit

    for memory_mib, limit_mib in ((1_024, 64), (260, 40), (320, 64), (260, 40), (1_024, 64)):
        resize(memory_mib * MIB)
        assert data_limit.bytes_maximum == limit_mib * MIB


def test_the_history_does_not_grow_with_a_raised_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = one_replica()
    resize = resizer(cluster, monkeypatch)
    deletions = cluster.leader().state.store.history.deletions
    resize(1_024 * MIB)
    start_bytes = deletions.bytes_maximum

    resize(4_096 * MIB)
    assert deletions.bytes_maximum == start_bytes


def test_the_log_says_once_for_each_raise_that_it_needs_a_restart(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    resize = resizer(one_replica(), monkeypatch, start_bytes=320 * MIB)
    log_event = Mock()
    monkeypatch.setattr(Telemetry, "log_event", log_event)

    def events_at(memory_mib: int) -> list[str]:
        log_event.reset_mock()
        resize(memory_mib * MIB)
        return [call.args[1] for call in log_event.call_args_list]

    assert "data_limit_needs_restart" not in events_at(320)
    assert events_at(1_024) == ["data_limit_needs_restart"]
    assert "above 64.0 MiB only with a restart" in log_event.call_args.kwargs["message"]
    assert events_at(1_024) == []
    assert events_at(260) == ["data_limit_changed"]
    assert events_at(1_024) == ["data_limit_changed", "data_limit_needs_restart"]
    assert events_at(320) == []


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
    resize = resizer(cluster, monkeypatch, 1_024 * MIB, **settings)
    monkeypatch.setattr(history, "HISTORY_BYTES_DEFAULT_MINIMUM", 0)
    for memory_bytes in (1_024 * MIB, 128 * MIB):  # the second leaves 2 MiB for the history
        resize(memory_bytes)
        for _ in range(200):
            cluster.write(Put(b"a", VALUE))
    assert (cluster.leader().state.store.history_reach.size_bytes > 4 * MIB) == bool(settings)
    assert (cluster.leader().state.store.history.deletions.bytes_maximum > MIB) == bool(settings)
