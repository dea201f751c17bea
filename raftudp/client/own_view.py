"""Collects the facts about a cluster that a client can see even if it has only an application key,
which allows no administration.
"""

import socket
from collections.abc import Sequence
from threading import Event
from typing import Final

from raftudp.client.calls import STATUS_TIMEOUT_S
from raftudp.client.client_base import ClientState
from raftudp.client.connection.listening import listening_at
from raftudp.client.connection.server_addresses import ServerAddresses, is_in_pod
from raftudp.client.inspection.directory import Directory
from raftudp.client.requests import Get
from raftudp.client.results import Value
from raftudp.common.clock import monotonic_s
from raftudp.diagnosis.client_view import ClientView, SeenServer
from raftudp.diagnosis.failed_request import NOT_ANSWERED
from raftudp.diagnosis.reports import ServerReport
from raftudp.errors import ClientError
from raftudp.system.network.addresses import look_up_for

READ_TIMEOUT_S: Final = 3.0
"""Timeout, in seconds, of the read that tests whether the cluster serves this client. It is longer
than a usual election.
"""
DNS_TIMEOUT_S: Final = 2.0
ANY_KEY: Final = b"raftudp/why"


async def view_of(state: ClientState) -> ClientView:
    """Collect what this client can see of the cluster: whether a test read succeeds, and the status
    and IP address of the configured servers and of the members that they name.
    """
    read = await state.result_of(Get(ANY_KEY), READ_TIMEOUT_S)
    read_error = read if isinstance(read, ClientError) else None

    directory = Directory(state.directory.servers)
    outcomes: dict[str, Value | ClientError] = {}
    while questions := [one for one, _ in directory.questions(outcomes, STATUS_TIMEOUT_S)]:
        results = await state.results_of(questions, STATUS_TIMEOUT_S)
        outcomes |= zip((str(one.server) for one in questions), results, strict=True)
        directory.learn(outcomes)

    reports = directory.report(outcomes)
    servers = await state.waits.run_slow(lambda: _located(reports))
    return ClientView(servers, read_error, is_in_pod())


def _located(reports: Sequence[ServerReport]) -> list[SeenServer]:
    """Return each server's report with its IP addresses, or with the reason why its name can't be
    resolved. For a server that did not answer, also test whether its port is closed.
    """
    news = Event()
    deadline_s = monotonic_s() + DNS_TIMEOUT_S
    addresses = ServerAddresses(look_up_for(socket.AF_INET6), news.set)
    for report in reports:
        addresses.address_of(report.server, now_us=0)

    while any(addresses.resolution_problem(one.server) == NOT_ANSWERED for one in reports):
        if not news.wait(deadline_s - monotonic_s()):
            break
        news.clear()
        addresses.refresh()

    seen = []
    for report in reports:
        if found := addresses.all_addresses_of(report.server):
            ips = [address[0].removeprefix("::ffff:") for address in found]
            is_closed = not report.answer and False in listening_at({report.server: ips}).values()
            seen.append(SeenServer(report, ", ".join(ips), is_closed=is_closed))
        else:
            seen.append(SeenServer(report, unresolved=addresses.resolution_problem(report.server)))
    return seen
