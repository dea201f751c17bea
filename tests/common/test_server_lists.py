"""All who read a list of servers find the same addresses in it."""

import pytest

from raftudp.client.connection.server_addresses import parse_servers
from raftudp.common.connection import TEST_SERVERS, require_test_servers
from raftudp.common.server_lists import split_servers
from raftudp.errors import ConfigurationError

SHARED = "127.0.0.1:1,127.0.0.1:2"


def test_a_missing_name_differs_from_an_empty_one() -> None:
    assert split_servers("a=h:1,[::1]:2,=h:3") == [("a", "h:1"), (None, "[::1]:2"), ("", "h:3")]


@pytest.mark.parametrize("separator", [",", ", ", " ", "\n", ",,", "\xa0"])
def test_the_shared_cluster_is_recognised_in_each_list_that_a_client_takes(
    separator: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    servers = f"a = 127.0.0.1:1{separator}127.0.0.1:2{separator}"
    monkeypatch.setenv(TEST_SERVERS, SHARED)
    monkeypatch.setenv("RAFTUDP_SERVERS", servers)

    require_test_servers()
    assert parse_servers(servers) == SHARED.split(",")


@pytest.mark.parametrize("servers", ["", ",", "a=127.0.0.1:3 b=127.0.0.1:1"])
def test_a_list_that_is_empty_or_has_another_server_is_not_the_shared_cluster(
    servers: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(TEST_SERVERS, SHARED)
    monkeypatch.setenv("RAFTUDP_SERVERS", servers)

    with pytest.raises(ConfigurationError, match="RAFTUDP_SERVERS was changed"):
        require_test_servers()
