"""The advice of real replicas, clients and shells must be correct in the state in which it is
given.
"""

import json
import os
import urllib.error
import urllib.request
from pathlib import Path

from raftudp.errors import ClientError
from tests.suites.integration.replicas import RealCluster, time_s, until_timeout, wait_until
from tests.suites.integration.up_process import run_up


def advice_of(cluster: RealCluster) -> list[str]:
    """What the replicas have logged since their last start."""
    return [
        line["what_to_do"]
        for name in cluster.names
        for line in cluster.lines(name, "state")
        if line["what_to_do"] and time_s(line) >= cluster.started_s[name]
    ]


def readiness(cluster: RealCluster, name: str) -> str:
    """The answer of `/readyz`. Empty while the port does not answer."""
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{cluster.http[name]}/readyz") as page:
            return str(page.read().decode())
    except urllib.error.HTTPError as error:
        with error:
            return error.read().decode()
    except OSError:
        return ""


def test_a_new_cluster_misses_nobody(tmp_path: Path) -> None:
    """The advice must not say that servers are missing while an election may still succeed.

    The first election is often too short for the log, so the test causes a longer one.
    """
    with RealCluster(tmp_path, 3) as cluster, cluster.client() as client:
        client.put("a", "1")
        told = advice_of(cluster)
        assert told and not any("start those that are stopped" in text for text in told)
        cluster.kill("ss-1")
        cluster.kill("ss-2")
        wait_until(lambda: "an election takes about a second" in " ".join(advice_of(cluster)))


def test_a_restart_with_disks_is_no_new_cluster(tmp_path: Path) -> None:
    """As soon as a replica answers, neither replicas, clients nor `/readyz` may advise `init`."""
    disks = {f"ss-{number}": tmp_path / f"data-{number}" for number in range(3)}
    with RealCluster(tmp_path, 3, disks=disks) as cluster:
        with cluster.client() as client:
            client.put("a", "1")
        cluster.restart(*cluster.names)
        told: list[str] = []
        for _ in until_timeout(0.01):
            told += [readiness(cluster, name) for name in cluster.names]
            with cluster.client(timeout=0.1) as client:
                try:
                    client.get("a")
                    break
                except ClientError as error:
                    told.append(str(error))
        told += advice_of(cluster)
    assert told
    assert not [text for text in told if "was interrupted. To" in text or "raftudp init --" in text]
    assert not [text for text in told if "empty" in text]


def test_a_damaged_key_file_is_not_to_be_replaced_by_a_new_key(tmp_path: Path) -> None:
    """The replicas still use the old key, so a new one would lock the clients out."""
    with RealCluster(tmp_path, 3) as cluster, cluster.client() as client:
        os.truncate(cluster.key_file, 40)
        for _ in until_timeout():
            refused = [
                line for name in cluster.names for line in cluster.lines(name, "keys_refused")
            ]
            if len(refused) >= 3:
                break
        assert len(refused) >= 3
        for line in refused:
            assert "keygen" not in json.dumps(line)
            assert "copy the key file from another server" in line["what_to_do"]
        client.put("a", "1")


def test_what_was_in_memory_is_not_brought_back_by_a_start(tmp_path: Path) -> None:
    """Two of three replicas without disks are stopped.

    `status` advises `recover`, and the command works.
    """
    lines = ["put a 1", "stop ss-0 --yes", "stop ss-1 --yes", "status", "forget ss-2", "stop ss-2"]
    done = run_up(tmp_path, commands="\n".join(lines) + "\n")
    _, _, status = done.stdout.partition("NAME")
    assert "'start" not in status
    assert status.endswith("\nrecover ss-2\n")
    assert (
        done.stderr.count("No other server that answers has data, so all data will be lost.") == 2
    )
    assert done.returncode == 2
