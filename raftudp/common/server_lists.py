"""Splits a list of servers into names and addresses. `system/network/addresses.py` checks them."""

from typing import NamedTuple

from raftudp.common.user_text import split_list


class ListedServer(NamedTuple):
    """One item of a list of servers, as it was written."""

    name: str | None
    """The text before the `=`. None if the item has no `=`."""
    address: str


def split_servers(text: str) -> list[ListedServer]:
    """Split a list whose items are `HOST:PORT` or `NAME=HOST:PORT`. The order is kept."""
    servers = []
    for item in split_list(text):
        name, equals, address = item.rpartition("=")
        servers.append(ListedServer(name if equals else None, address))
    return servers


def addresses_in(text: str) -> list[str]:
    """The addresses in a list of servers, without the names."""
    return [server.address for server in split_servers(text)]
