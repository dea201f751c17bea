"""A real replica tells its clients before it ends."""

from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from raftudp.client.keys import watches
from raftudp.client.session.change_requests import WatchedServers
from raftudp.client.session.request_transport import RequestTransport
from raftudp.formats.wire.client_messages import Watch
from raftudp.limits import WATCH_WAIT_MS_MAXIMUM
from tests.suites.integration.replicas import STABLE_LEADER, TIMEOUT_S, RealCluster, wait_until


def recorded(kind: type, method: str) -> Any:
    return mock.patch.object(kind, method, autospec=True, side_effect=getattr(kind, method))


def test_a_watch_learns_of_the_end_of_its_replica(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The announcement lasts 0.1 s, and on a busy machine a watch can pause for longer between two
    requests. So the test stops the replica at which a long request waits, normally the leader.
    """

    def watched_replicas() -> list[str]:
        names = {address: name for name, address in cluster.addresses.items()}
        return [
            names[address]
            for address, request in (call.args[1:3] for call in sent.call_args_list)
            if isinstance(request, Watch) and request.wait_ms == WATCH_WAIT_MS_MAXIMUM
        ]

    for name in ("BUSY_WAIT_MS", "WAIT_MS"):
        monkeypatch.setattr(watches, name, WATCH_WAIT_MS_MAXIMUM)
    with (
        RealCluster(tmp_path, 3, options=STABLE_LEADER) as cluster,
        recorded(WatchedServers, "note_end") as told,
        recorded(RequestTransport, "send") as sent,
        cluster.client(timeout=TIMEOUT_S) as client,
        client.mirror("a") as mirror,
    ):
        wait_until(watched_replicas)
        old = watched_replicas()[-1]
        client.stop(old)
        assert cluster.wait_until_ended(old) == 0
        client.put("a", "1")
        mirror.sync()
        assert mirror[b"a"] == b"1"
        assert [call.args[1].name for call in told.call_args_list] == [old]
