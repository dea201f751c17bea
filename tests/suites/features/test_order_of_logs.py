"""In the logs of real replicas, each cause has an earlier time than its effect."""

import os
from contextlib import suppress
from pathlib import Path

from tests.suites.integration.replicas import (
    STABLE_LEADER,
    TIMEOUT_S,
    RealCluster,
    time_s,
    wait_until,
)

ELECTIONS = 30
EVENTS = ("grant_vote", "become_leader", "follow", "state")


def test_elections_on_one_processor(tmp_path: Path) -> None:
    """There, the receiver of a datagram often runs before its sender continues."""
    with (
        RealCluster(tmp_path, 3, options=STABLE_LEADER) as cluster,
        cluster.client(timeout=TIMEOUT_S) as client,
    ):
        for name in cluster.names:
            for thread in Path(f"/proc/{cluster.process(name).pid}/task").iterdir():
                with suppress(ProcessLookupError):
                    os.sched_setaffinity(int(thread.name), {min(os.sched_getaffinity(0))})
        while (count := len(cluster.elections())) <= ELECTIONS:
            client.put("a", "1")
            client.transfer()
            wait_until(lambda: len(cluster.elections()) > count)
        client.put("a", "1")
        lines = sorted(
            (one for name in cluster.names for one in cluster.lines(name, *EVENTS)), key=time_s
        )
        for term, winner in cluster.elections().items():
            about_winner = [one for one in lines if one.get("other", one.get("server")) == winner]
            events = [one["event"] for one in about_winner if one.get("term") == term]
            assert (
                events.index("grant_vote") < events.index("become_leader") < events.index("follow")
            )
        # A handover is no alarm. On a busy machine, a few elections may last long enough for one.
        assert sum(one.get("state") == "no-quorum" for one in lines) < ELECTIONS
