"""The complete program of the manual works while replicas are killed."""

import subprocess
import sys
import time
from pathlib import Path

import pytest

from raftudp import Client
from tests.suites.integration.cluster_status import wait_for_voters
from tests.suites.integration.replicas import (
    TIMEOUT_S,
    RealCluster,
    clean_environment,
    until_timeout,
)
from tests.suites.manual import block

pytestmark = pytest.mark.timeout(400)
PROGRAM = block("guides/python/transactions.md", "Usage: python transfers.py").text
TOTAL = 1_000_000


def balances(client: Client) -> tuple[int, int]:
    """Both accounts at one moment."""
    alice, bob = client.list("accounts/")
    assert int(alice.value) + int(bob.value) == TOTAL
    return int(alice.value), int(bob.value)


def wait_for_transfers(client: Client, amount: int) -> None:
    """Wait until several transfers of this amount were made, one after the other."""
    seen: set[int] = set()
    for _ in until_timeout(interval_s=0.01, timeout_s=2 * TIMEOUT_S):
        seen.add(balances(client)[1])
        if any({before + amount, before + 2 * amount} <= seen for before in seen):
            return
    raise AssertionError(f"no transfers of {amount}")


def test_the_program_of_the_manual_works_while_every_replica_is_killed(tmp_path: Path) -> None:
    """So is the process that holds the lock: another one continues. The configuration changes each
    time, no money is lost, and no account is overdrawn.
    """
    program = tmp_path / "transfers.py"
    program.write_text(PROGRAM)
    with RealCluster(tmp_path, 3) as cluster, cluster.client(timeout=TIMEOUT_S) as client:
        client.transact(put={"accounts/alice": str(TOTAL), "accounts/bob": "0"})
        client.put("settings/amount", "1")
        command = [sys.executable, str(program), str(cluster.key_file), *cluster.addresses.values()]
        running = {
            process.pid: process
            for process in (subprocess.Popen(command, env=clean_environment()) for _ in range(3))
        }
        try:
            wait_for_transfers(client, 1)
            for amount, name in enumerate(cluster.names, 2):
                cluster.kill(name)
                client.put("settings/amount", str(amount))
                wait_for_transfers(client, amount)
                cluster.start(name)
                wait_for_voters(client, *cluster.names)
            holder = client.holder("transfers")
            assert holder is not None
            victim = running.pop(int(holder.owner.rpartition(":")[2]))
            victim.kill()
            victim.wait()
            client.put("settings/amount", "10")
            wait_for_transfers(client, 10)
            successor = client.holder("transfers")
            assert successor is not None and successor.token > holder.token
            client.put("settings/amount", str(TOTAL // 3))
            for _ in until_timeout():
                if balances(client)[0] < TOTAL // 3:
                    break
            time.sleep(0.5)  # for another ten transfers
            assert balances(client)[0] >= 0, "alice has paid more than she had"
            client.delete("settings/amount")
            assert [process.wait(TIMEOUT_S) for process in running.values()] == [0, 0]
            balances(client)
        finally:
            for process in running.values():
                process.kill()
                process.wait()
