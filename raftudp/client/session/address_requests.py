"""Asks reachable servers for the IP addresses of servers that this client can't reach by name.

A client may not be able to resolve the name of a member, for example in another namespace of
Kubernetes. Or a cache of DNS may still give the address that the member had before its restart.
"""

from collections import OrderedDict
from functools import partial
from typing import Final, NamedTuple

from raftudp.client.session.pending import PendingRequests
from raftudp.client.session.roster import AnswerSource
from raftudp.formats.wire.client_messages import AddressAnswer, AddressRequest
from raftudp.system.network.addresses import is_short_form

ASK_US: Final = 250_000
"""The shortest time between two requests for the same address."""
ASKED_AT_A_TIME: Final = 3
REQUESTS_REMEMBERED_MAXIMUM: Final = 64


class ReportedAddress(NamedTuple):
    """The address of a server, as another server reported it."""

    server: str
    """The server's `host:port`, with its host name."""
    address: str
    """The reported `host:port`, with an IP address."""
    reporter: str
    """The `host:port` of the server that reported it."""


class AddressRequests:
    """Sends one session's requests for the IP addresses of servers, and collects the answers."""

    def __init__(self, requests: PendingRequests, *, waits_for_dns: bool) -> None:
        self._requests = requests
        self._asked: OrderedDict[int, str] = OrderedDict()
        """The server whose address is needed, by request number."""
        self._asked_us: OrderedDict[str, int] = OrderedDict()
        """When each server's IP address was last requested, by the server's `host:port`."""
        self._reported: list[ReportedAddress] = []
        self.waits_for_dns: Final = waits_for_dns
        """Whether a new session gives DNS time before it asks servers that it has not tried yet. A
        session for a single round of questions has no such time.
        """

    def ask(self, server: str, now_us: int) -> None:
        """Request the IP address of `server` from the servers that answered most recently, unless
        it was requested within the last `ASK_US`.
        """
        asked_us = self._asked_us.get(server)
        if asked_us is not None and now_us - asked_us < ASK_US:
            return

        servers = self._requests.roster.servers
        wanted = servers.get(server)
        # A new client first waits for DNS. After a timeout, it also asks servers that it has not
        # tried yet.
        is_silent = wanted is not None and wanted.unanswered_count > 0
        if not (is_silent or self.waits_for_dns) and self._has_listed_short_form(server):
            # The listed server would give its own address, even if it only has the same short name
            # in another namespace.
            return

        asks_untried = is_silent or not self.waits_for_dns
        answering = [
            known
            for known in servers.values()
            if known.address != server
            and (known.answered_us is not None or asks_untried)
            and not known.unanswered_count
        ]
        answering.sort(key=lambda known: known.answered_us or 0, reverse=True)

        message = partial(AddressRequest, server=server)
        for known in answering[:ASKED_AT_A_TIME]:
            number = self._requests.send_once(known.address, message, now_us)
            _remember(self._asked, number, server)
            _remember(self._asked_us, server, now_us)

    def _has_listed_short_form(self, server: str) -> bool:
        servers = self._requests.roster.servers.values()
        listed = (known.address for known in servers if known.configured)
        others = (address for address in listed if address != server)
        return any(is_short_form(address, server) for address in others)

    def receive(self, source: AnswerSource, answer: AddressAnswer) -> None:
        """Keep the address for `take_reported`, unless it is empty or was not asked for."""
        server = self._asked.pop(answer.request, None)
        if server is not None and answer.address:
            self._reported.append(ReportedAddress(server, answer.address, source.server))

    def take_reported(self) -> list[ReportedAddress]:
        """The addresses that were reported since the last call."""
        reported = self._reported
        self._reported = []
        return reported


def _remember[K, V](known: OrderedDict[K, V], key: K, value: V) -> None:
    known[key] = value
    if len(known) > REQUESTS_REMEMBERED_MAXIMUM:
        known.popitem(last=False)
