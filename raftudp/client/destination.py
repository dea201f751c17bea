"""Where a client connects to."""

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from raftudp.client.inspection.directory import Directory
from raftudp.diagnosis.places import Places

if TYPE_CHECKING:
    from raftudp.client.connection.link import Link
    from raftudp.common.connection import ConnectionSettings


class Destination:
    """The servers and files of the cluster that a client uses. It outlasts the client's `Link`,
    which is replaced after a fork and by `begin_anew`.
    """

    def __init__(self, open_link: partial[Link], places: Places, servers: list[str]) -> None:
        """`open_link` has opened the client's first link, which has parsed `servers`."""
        self._open_link = open_link
        self.places = places
        """The key file and marker file, for the commands that errors recommend."""
        self.directory = Directory(servers)
        """The listed servers, and the members that their answers have named."""

    def open_link(self, wake: Callable[[], None], *, inherited: Link | None = None) -> Link:
        """Open another link to the servers. The arguments are those of `Link`."""
        if inherited is None:
            return self._open_link(wake)
        return self._open_link(wake, inherited=inherited)

    def move_to(self, local: ConnectionSettings, *, is_found_up: bool) -> None:
        """Lead all later links to a local cluster: that of `raftudp up`, or else a test cluster."""
        from raftudp.client.connection.link import Link
        from raftudp.client.connection.server_addresses import parse_servers

        self.places = self.places._replace(
            key_file=local.key_file, marker=local.marker, is_found_up=is_found_up
        )
        options = self._open_link.keywords
        self._open_link = partial(Link, local.servers, None, self.places, **options)
        self.directory = Directory(parse_servers(local.servers))
