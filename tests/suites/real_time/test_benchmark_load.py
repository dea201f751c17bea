"""The load generator runs each operation once, and counts it."""

import resource
from contextlib import closing, suppress
from itertools import islice
from pathlib import Path

import pytest

from raftudp.errors import ConfigurationError
from raftudp.operations.benchmark.load import OTHER_DESCRIPTORS, Level, LoadGenerator
from raftudp.operations.benchmark.workload import Workload
from tests.suites.integration.scripted_servers import KEY, ScriptedServers


@pytest.mark.parametrize(("clients", "outstanding"), [(1, 1), (3, 3), (2, 8)])
def test_each_operation_runs_once(tmp_path: Path, clients: int, outstanding: int) -> None:
    """With one operation at a time for each client, and with several."""
    key_file = tmp_path / "key"
    key_file.write_text(KEY.hex())
    workload = Workload(16, 8, 0.5, 100)
    with ScriptedServers() as servers:
        load = LoadGenerator(servers.addresses, key_file, clients=clients, timeout_us=30_000_000)
        with closing(load):
            puts = workload.puts()
            assert load.open(iter(puts), lambda: None) is None
            before = servers.state.machine.last_applied
            for operations in (100, 0, 7):
                level = Level(clients, outstanding)
                load.run(islice(workload.operations(puts), operations), level, None)
                assert not level.writes.errors and not level.reads.errors
                assert level.writes.latencies.count + level.reads.latencies.count == operations
                before += level.writes.latencies.count
                assert servers.state.machine.last_applied == before


def test_servers_can_have_host_names(tmp_path: Path) -> None:
    """Another thread looks them up."""
    key_file = tmp_path / "key"
    key_file.write_text(KEY.hex())
    with ScriptedServers() as servers:
        named = [address.replace("127.0.0.1", "localhost") for address in servers.addresses]
        with closing(LoadGenerator(named, key_file, clients=2, timeout_us=30_000_000)) as load:
            assert load.open(iter(Workload(16, 8, 0.5, 100).puts()), lambda: None) is None


def test_the_limit_of_open_files_is_raised() -> None:
    """As far as the system allows. More clients are refused before a socket is opened."""
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    try:
        resource.setrlimit(resource.RLIMIT_NOFILE, (OTHER_DESCRIPTORS, limits[1]))
        with pytest.raises(ConfigurationError, match="choose fewer --clients, or raise `ulimit"):
            LoadGenerator(["127.0.0.1:9"], None, clients=2**40, timeout_us=1)
        with suppress(ConfigurationError):  # this process may have many other files open
            LoadGenerator(["127.0.0.1:9"], None, clients=100, timeout_us=1).close()
        assert resource.getrlimit(resource.RLIMIT_NOFILE)[0] == OTHER_DESCRIPTORS + 100
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)
