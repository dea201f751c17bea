"""So many replicas lose their data that the quorum is lost.

The cluster must say so and suggest a command. The command must work, and no data of the old epoch
may be served afterwards.
"""

import re
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest

from raftudp import ChangesLost, Client, ClientError, NoAnswer, NotDone, OutcomeUnknown
from raftudp.client.results import Written
from raftudp.core.store.keys.items import Item
from raftudp.core.store.keys.revisions import STEP
from raftudp.formats.wire.client_messages import StatusAnswer
from tests.suites.integration.cluster_status import wait_for, wait_for_voters
from tests.suites.integration.commands import at_a_terminal, raftudp, shell
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster, cluster_id

pytestmark = pytest.mark.timeout(300)
LONG_S = 240.0
"""The timeout for calls that wait during a recovery."""


class Epochs(list[int]):
    """The epochs of which a client was notified."""


@contextmanager
def watching(cluster: RealCluster, timeout_s: float = LONG_S) -> Iterator[tuple[Client, Epochs]]:
    """A client that runs during the whole test, and the recoveries of which it is notified."""
    told = Epochs()
    with cluster.client(on_recovery=told.append, timeout=timeout_s) as client:
        client.put("a", "1")
        yield client, told


def check_refused(cluster: RealCluster, client: Client, survivor: str) -> None:
    """Reads and writes must fail at once. The error must have the reason, and a command that shows
    the next one.
    """
    named = f"--from {survivor} --accept-data-loss"
    with pytest.raises(NotDone, match="Quorum lost") as write:
        client.put("b", "1")
    with pytest.raises(NoAnswer, match="Quorum lost") as read:
        client.get("a")
    assert read.value.reason == "quorum-lost"
    status = shell(cluster, "status")
    assert status.returncode == 0, status.stderr
    assert "quorum-lost" in status.stdout
    for text in (str(write.value), str(read.value)):
        assert re.search(r"\nraftudp-shell --servers \S+ .*-c status$", text), text
    text = " ".join(status.stdout.split())
    assert re.search(rf"raftudp recover --servers {cluster.servers} .*{named}", text), text


def recover_by_hand(cluster: RealCluster, survivor: str) -> None:
    """Run `raftudp recover` at a terminal. A wrong ID must change nothing."""
    words = ("--from", survivor, "--accept-data-loss")
    for typed, tells in (("0" * 32, "nothing was changed"), (cluster_id(cluster), "epoch 2")):
        terminal = at_a_terminal(cluster, "recover", *words)
        try:
            terminal.expect_exact(f"the data of {survivor}")
            terminal.expect_exact("type the cluster ID to continue")
            terminal.sendline(typed)
            terminal.expect_exact(tells)
            terminal.expect_exact("\n")
            terminal.wait()
        finally:
            terminal.close(force=True)
        assert terminal.exitstatus == (0 if tells == "epoch 2" else 1)


def recover_by_script(cluster: RealCluster, survivor: str, *words: str) -> None:
    """Run `raftudp recover --yes`. Without `--yes`, or with a wrong ID, nothing may change."""
    options = ("--from", survivor, "--accept-data-loss", *words)
    wrong_id = "0" * 32
    right_id = cluster_id(cluster)
    for given in ((), ("--yes", wrong_id)):
        refused = raftudp(cluster, "recover", *options, *given)
        assert refused.returncode == 2
        assert "nothing was changed" in refused.stderr
    assert f"--yes {right_id}" in raftudp(cluster, "recover", *options).stderr
    done = raftudp(cluster, "recover", *options, "--yes", right_id)
    assert done.returncode == 0, done.stderr
    assert done.stdout == f"cluster {right_id} was recovered from {survivor}, in recovery epoch 2\n"


@pytest.mark.parametrize(
    "whose",
    [pytest.param("two followers'", marks=pytest.mark.release), "the leader's and a follower's"],
)
def test_two_of_three_replicas_lose_their_data(whose: str, tmp_path: Path) -> None:
    """Two of three replicas lose their data, and the command recovers the cluster.

    The others become members again in a new epoch, and the data of the surviving replica is there.
    """
    with RealCluster(tmp_path, 3) as cluster, watching(cluster) as (client, epochs):
        before = wait_for_voters(client, *cluster.names)
        leader = cluster.leader(client)
        followers = [name for name in cluster.names if name != leader]
        by_hand = whose == "two followers'"
        in_order = [leader, *followers] if by_hand else [followers[0], leader, followers[1]]
        survivor, *victims = in_order
        held_by(client, survivor, before[leader].commit_index)
        cluster.restart(*victims)
        lost = dict.fromkeys(cluster.names, "quorum-lost")
        wait_for(client, "quorum lost", lambda seen: states(seen) == lost)
        check_refused(cluster, client, survivor)
        recover = recover_by_hand if by_hand else recover_by_script
        recover(cluster, survivor)
        gone = tuple(before[name].instance_id for name in victims)
        after = wait_for_voters(client, *cluster.names, not_as=gone)
        assert {one.cluster.epoch for one in after.values() if one.cluster} == {2}
        assert after[survivor].instance_id == before[survivor].instance_id
        with pytest.raises(ChangesLost, match="recovered or restored"):
            next(client.watch(after=before[survivor].commit_index))  # it may be a lost write's
        watch = client.watch(after=client.list().revision)
        assert client.put("b", "2").revision > before[survivor].commit_index + STEP
        assert next(watch)[:3] == client.get("b")
        assert [item.key for item in client.list()] == [b"a", b"b"]
        assert (client.epoch, epochs) == (2, [2])
        for name in cluster.names:
            client.put("c", name)
            held_by(client, name, max(r.answer.commit_index for r in client.status() if r.answer))
        assert raftudp(cluster, "recover", "--from", survivor, "--accept-data-loss").returncode == 0


def test_a_paused_leader_of_the_old_epoch(tmp_path: Path) -> None:
    """The leader is paused during a recovery, and continues afterwards.

    One follower loses its data. The administrator declares the leader lost, and the other follower
    continues alone. A write that was sent to the leader has an unknown outcome. When the leader
    continues, it restarts empty. It must not serve data of the old epoch, not even to a client that
    already waited for it.
    """
    with (
        RealCluster(tmp_path, 3) as cluster,
        watching(cluster) as (client, epochs),
        ThreadPoolExecutor() as pool,
    ):
        before = wait_for_voters(client, *cluster.names)
        straggler = cluster.leader(client)
        survivor, victim = [name for name in cluster.names if name != straggler]
        held_by(client, survivor, before[straggler].commit_index)
        cluster.kill(victim)
        cluster.pause(straggler)
        pending = pool.submit(client.put, "pending", "1")
        with cluster.client_of(straggler, timeout=LONG_S) as early:
            asked = [pool.submit(early.get, "a"), pool.submit(early.put, "early", "1")]
            cluster.start(victim)
            hopes = {survivor: "no-quorum", victim: "returning"}
            wait_for(client, "no quorum", lambda seen: states(seen) == hopes)
            options = ("--from", survivor, "--accept-data-loss")
            refused = raftudp(cluster, "recover", *options, "--yes", cluster_id(cluster))
            assert refused.returncode == 1
            assert f"{straggler} does not answer, and may still have data" in refused.stderr
            recover_by_script(cluster, survivor, "--gone", straggler)
            with pytest.raises(OutcomeUnknown):
                pending.result(LONG_S)
            gone = (before[victim].instance_id, before[straggler].instance_id)
            wait_for_voters(client, survivor, victim, not_as=gone)
            client.put("a", "2")
            assert (client.epoch, epochs) == (2, [2])
            cluster.resume(straggler)
            after = wait_for_voters(client, *cluster.names, not_as=gone)
            assert {one.cluster.epoch for one in after.values() if one.cluster} == {2}
            assert value_of(asked[0]) in {b"2", None}, "data of the old epoch was served"
            told = value_of(asked[1])
        keys = [item.key for item in client.list()]
        assert keys in ([b"a"], [b"a", b"early"])
        assert told is None or b"early" in keys, "the old epoch acknowledged a write"
        with cluster.client_of(straggler) as fresh:
            found = fresh.get("a")
        assert found is not None
        assert found.value == b"2"


def test_total_loss(tmp_path: Path) -> None:
    """All replicas lose their data.

    This is reported. `init` refuses, and suggests the command that creates a new, empty cluster in
    the place of the lost one.
    """
    with (
        RealCluster(tmp_path, 3) as cluster,
        watching(cluster, timeout_s=TIMEOUT_S / 2) as (client, epochs),
    ):
        lost_id = cluster_id(cluster)
        cluster.restart(*cluster.names)
        lost = dict.fromkeys(cluster.names, "total-loss")
        wait_for(client, "total loss", lambda seen: states(seen) == lost)
        with pytest.raises(NotDone, match="Total loss"):
            client.put("b", "1")
        with pytest.raises(NoAnswer, match="Total loss") as read:
            client.get("a")
        assert read.value.reason == "total-loss"
        status = shell(cluster, "status")
        assert len(re.findall(r"^ss-.* total-loss ", status.stdout, re.MULTILINE)) == 3
        assert "raftudp init --servers" in status.stdout
        assert "--after-total-loss" in status.stdout
        command = f"--after-total-loss {lost_id}"
        refused = raftudp(cluster, "init")
        assert refused.returncode == 1
        assert f"raftudp init --servers {cluster.servers} --marker" in refused.stderr
        assert command in refused.stderr
        assert raftudp(cluster, "init", *command.split()).returncode == 2
        assert states(wait_for(client, "all answers", lambda seen: len(seen) == 3)) == lost
        done = raftudp(cluster, "init", *command.split(), "--yes", lost_id)
        assert done.returncode == 0, done.stderr
        assert cluster_id(cluster) != lost_id
        with cluster.client() as fresh:
            wait_for_voters(fresh, *cluster.names)
            assert fresh.list() == []
            fresh.put("b", "1")
        # It was told of the loss, so it continues with the new cluster.
        assert client.put("b", "3").revision > STEP
        assert client.cluster_id is not None
        assert client.cluster_id.hex() == cluster_id(cluster)
        assert epochs == [2]


def states(seen: dict[str, StatusAnswer]) -> dict[str, str]:
    """The states by name."""
    return {name: answer.state for name, answer in seen.items()}


def held_by(client: Client, name: str, index: int) -> None:
    """Wait until a replica has applied the log up to `index`."""
    what = f"{name} has applied {index}"
    wait_for(client, what, lambda seen: name in seen and seen[name].last_applied >= index)


def value_of(asked: Future[Item | Written | None]) -> bytes | str | None:
    """The result of a call, or None if its outcome is unknown."""
    try:
        got = asked.result(LONG_S)
    except ClientError:
        return None
    assert got is not None, "the key must exist, because it was written before"
    return got.value if isinstance(got, Item) else got.request_id
