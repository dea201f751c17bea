"""All who read a list of servers find the same addresses in it."""

import shutil
from pathlib import Path

import pytest

from raftudp.client.connection.server_addresses import parse_servers
from raftudp.common.connection import (
    TEST_SERVERS,
    find_connection,
    note_test_servers,
    require_test_servers,
)
from raftudp.common.server_lists import split_servers
from raftudp.errors import ConfigurationError

SHARED = "127.0.0.1:1,127.0.0.1:2"


@pytest.fixture
def child_of_a_test(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """This process belongs to a test that has started the servers in `SHARED`."""
    monkeypatch.setenv(TEST_SERVERS, str(tmp_path))
    note_test_servers(SHARED.split(","))


def test_a_missing_name_differs_from_an_empty_one() -> None:
    assert split_servers("a=h:1,[::1]:2,=h:3") == [("a", "h:1"), (None, "[::1]:2"), ("", "h:3")]


@pytest.mark.parametrize("separator", [",", ", ", " ", "\n", ",,", "\xa0"])
@pytest.mark.usefixtures("child_of_a_test")
def test_the_shared_cluster_is_recognised_in_each_list_that_a_client_takes(separator: str) -> None:
    servers = f"a = 127.0.0.1:1{separator}127.0.0.1:2{separator}"

    require_test_servers(servers)
    assert parse_servers(servers) == SHARED.split(",")


@pytest.mark.parametrize("servers", [",", "a=127.0.0.1:3 b=127.0.0.1:1", "localhost:3", "host:1"])
@pytest.mark.usefixtures("child_of_a_test")
def test_a_list_that_is_empty_or_has_another_server_is_not_the_shared_cluster(servers: str) -> None:
    with pytest.raises(ConfigurationError, match="could change real keys"):
        require_test_servers(servers)


@pytest.mark.usefixtures("child_of_a_test")
def test_a_child_may_name_the_cluster_of_its_test_as_localhost(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("RAFTUDP_SERVERS", "localhost:2")

    assert find_connection().servers == "localhost:2"


@pytest.mark.usefixtures("child_of_a_test")
def test_a_child_that_outlives_the_tests_refuses_their_addresses(tmp_path: Path) -> None:
    shutil.rmtree(tmp_path)
    note_test_servers(SHARED.split(","))

    with pytest.raises(ConfigurationError, match="could change real keys"):
        require_test_servers(SHARED)
