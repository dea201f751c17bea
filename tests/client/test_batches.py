"""A client probes for batches when they would save many calls, however small its requests are."""

from collections.abc import Callable
from contextlib import closing

import pytest

from raftudp.client.connection.link import Link
from raftudp.client.session.request_transport import Outgoing
from raftudp.common.clock import monotonic_us
from raftudp.diagnosis.places import NOWHERE
from raftudp.formats.wire.client_messages import Hello
from raftudp.formats.wire.codec import encode_message
from raftudp.system.network.udp import WORTHWHILE_CALLS


def send_ordinarily(link: Link, server: str, count: int) -> None:
    request = Outgoing(server, encode_message(Hello(1)), None, Hello(1))
    link._send([request] * count, monotonic_us())


def send_on_fast_path(link: Link, server: str, count: int) -> None:
    link._send_requests([(server, None, Hello(1))] * count, monotonic_us())


@pytest.mark.parametrize("send", [send_ordinarily, send_on_fast_path])
def test_many_small_requests_at_once_cause_probes(
    silent_server: str, send: Callable[[Link, str, int], None]
) -> None:
    with closing(Link(silent_server, None, NOWHERE, lambda: None, lambda _: None)) as link:
        if not link.socket.has_gso:
            pytest.skip("the kernel has no segmentation offload")

        send(link, silent_server, 2)
        assert link._paths is None

        send(link, silent_server, 2 * WORTHWHILE_CALLS)
        assert link._paths is not None
        assert link._paths.next_deadline_us == 0
