"""Programs that keep running while a backup of their cluster is restored."""

import asyncio

import pytest

from raftudp import AsyncClient, ChangesLost, Held, LocalCluster, NotDone, RestoreInProgress
from raftudp.gateways.shared.access import management
from raftudp.gateways.shared.access.tokens import hash_of
from raftudp_shell.running.commands.del_prefix import delete_prefix
from tests.shell.running import context_for
from tests.suites.integration.etcd.administrator import Administrator
from tests.suites.integration.http_gateway.callers import TIMEOUT_S

pytestmark = pytest.mark.local_cluster(replicas=1)


@pytest.fixture(scope="module")
def administrator(local: LocalCluster, tmp_path_factory: pytest.TempPathFactory) -> Administrator:
    return Administrator(local, tmp_path_factory.mktemp("restores") / "backup")


@pytest.mark.parametrize("which", ["old", "new"])
def test_one_of_two_tokens_can_be_removed(administrator: Administrator, which: str) -> None:
    """It stays removed, although the backup has it. No token can be added meanwhile."""
    client = administrator.client
    old = management.add_token(client, which, management.rights_from(["a"], [], []))
    new, _ = management.rotate_token(client, which)

    def remove() -> None:
        management.remove_one_token(client, which, is_old=which == "old")
        with pytest.raises(RestoreInProgress):
            management.rotate_token(client, which)

    administrator.back_up()
    administrator.restore(remove)
    (left,) = management.list_tokens(client)[which].hashes
    assert left.sha256 == hash_of(new if which == "old" else old)


def test_a_deletion_is_confirmed_only_for_the_data_of_its_preview(
    administrator: Administrator,
) -> None:
    """The backup is restored while the shell waits for the answer."""

    def answer(_question: str) -> str:
        administrator.restore()
        return "yes"

    administrator.back_up()
    with pytest.raises(NotDone, match="restored"):
        delete_prefix(context_for(administrator.client, ask=answer), b"a", is_confirmed=False)
    assert administrator.client.get("a")


def test_async_watches_end_and_mirrors_follow(administrator: Administrator) -> None:
    """The mirror also drops a key that the backup does not have."""
    cluster = administrator.cluster
    administrator.back_up()
    administrator.client.put("added", "later")

    async def follow() -> None:
        async with (
            asyncio.timeout(TIMEOUT_S),
            AsyncClient(list(cluster.addresses.values()), key_file=cluster.key_file) as client,
            client.mirror("a") as mirror,
            client.watch("added") as watch,
        ):
            await anext(watch)
            await asyncio.to_thread(administrator.restore)
            with pytest.raises(ChangesLost, match="restored"):
                await anext(watch)
            while mirror.copy() != {b"a": b"saved"}:  # as a program reads it
                await asyncio.sleep(0.01)

    asyncio.run(follow())


def test_a_leader_and_all_leases_go_on(administrator: Administrator) -> None:
    """Also a lease that is younger than the backup."""
    client = administrator.client
    tokens = []

    def lead(held: Held) -> None:
        tokens.append(held.token)
        with client.lease(60) as later:
            revision = client.put("later", "here", lease=later).revision
            administrator.restore()
            assert client.get("later").revision == revision
        assert client.get("raftudp/lock/leader")

    with client.lease(60) as saved:
        client.put("worker", "here", lease=saved)
        administrator.back_up()
        client.run_as_leader("leader", lead, ttl=TIMEOUT_S)
        assert client.get("worker").lease == saved.id and not saved.lost.is_set()
    assert client.get("worker") is None
    with client.lock("leader") as following:
        assert len(tokens) == 1 and following.token > tokens[0]
