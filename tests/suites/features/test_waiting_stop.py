"""A replica without a disk is told to stop while another one is down."""

from pathlib import Path

from tests.suites.integration.replicas import (
    LONG_S,
    STABLE_LEADER,
    TIMEOUT_S,
    RealCluster,
    wait_until,
)


def test_the_replica_serves_until_the_other_is_back_and_names_it(tmp_path: Path) -> None:
    options = ("--stop-timeout", "1", "--last-copy-timeout", str(LONG_S), *STABLE_LEADER)
    with RealCluster(tmp_path, 3, options=options) as cluster, cluster.client() as client:
        down, stopping = sorted(set(cluster.names) - {cluster.leader(client)})
        cluster.kill(down)
        cluster.terminate(stopping)
        wait_until(lambda: cluster.lines(stopping, "stop_delayed"))
        client.put("a", "1", timeout=TIMEOUT_S)
        assert f"{stopping} was told to stop, and waits for {down}," in client.explain().text
        (line,) = cluster.lines(stopping, "stop_delayed")
        assert f"It waits for {down}." in line["message"]
        cluster.start(down)
        assert cluster.wait_until_ended(stopping) == 0
        assert client.get("a", timeout=TIMEOUT_S).value == b"1"
