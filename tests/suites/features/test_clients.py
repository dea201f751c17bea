"""The methods of both clients for keys, leases, locks, watches, views and jobs."""

import subprocess
import sys
from typing import Any

import pytest

import raftudp
from raftudp import AsyncClient, Client
from raftudp.client.locks.async_lock import LockHandover
from raftudp.client.locks.held_lock import ask_to_end
from raftudp.client.many_keys import change_all
from tests.suites.features.both_clients import LONG_S, following, inside, is_a
from tests.suites.features.tried import tries
from tests.suites.integration.http_gateway.notes import Notes
from tests.suites.integration.replicas import RealCluster, wait_until

pytestmark = pytest.mark.every_python


@tries(
    *("Written", "Deleted", "KeyNotFound", "FutureRevision"),
    Client="put get delete",
    Item="create_revision version lease",
)
def test_one_key(client: Any, done: Any) -> None:
    first = done(client.put("a", "1"))
    second = done(client.put("a", "2"))
    assert isinstance(first, raftudp.Written) and first.revision < second.revision
    item = done(client.get("a"))
    assert item == raftudp.Item(b"a", b"2", second.revision)
    assert (item.create_revision, item.version, item.lease) == (first.revision, 2, 0)
    assert done(client.get("a", revision=first.revision)).value == b"1"
    with pytest.raises(raftudp.FutureRevision):
        done(client.get("a", revision=second.revision + 1_000))
    deleted = done(client.delete("a"))
    assert isinstance(deleted, raftudp.Deleted) and deleted and not done(client.delete("a"))
    with pytest.raises(raftudp.KeyNotFound):
        done(client.put("a", "3", must_exist=True))
    assert done(client.get("a")) is None


@tries(
    *("Items", "PrefixDeleted"),
    Client="list list_names count read_page delete_prefix",
    Listing="revision",
)
def test_a_prefix(client: Any, other: Client, done: Any) -> None:
    revision = other.transact(put={"a/2": "y", "a/1": "x", "b": "z"}).revision
    items = done(client.list("a/"))
    assert isinstance(items, raftudp.Items) and items.revision == revision
    assert items == [(b"a/1", b"x", revision), (b"a/2", b"y", revision)]
    assert done(client.list_names("a/")) == [b"a/1", b"a/2"] and done(client.count("a/")) == 2
    page = done(client.read_page(b"a/", limit=1))
    assert (list(page.items), page.more, page.revision) == (items[:1], True, revision)
    assert done(client.delete_prefix("a/")) == raftudp.PrefixDeleted(
        deleted=2, revision=other.list().revision
    )
    assert other.list_names() == [b"b"]


@tries("Swapped", "Transacted", Client="compare_and_set transact update increment")
def test_conditional_writes(client: Any, other: Client, done: Any) -> None:
    swapped = done(client.compare_and_set("a", None, "1"))
    assert isinstance(swapped, raftudp.Swapped) and swapped
    assert not done(client.compare_and_set("a", "2", "3"))
    assert not done(client.transact({"a": "2"}, {"never": ""}))
    transacted = done(client.transact({"a": "1"}, {"b": "2"}, ["a"]))
    assert isinstance(transacted, raftudp.Transacted) and transacted
    assert done(client.update("b", lambda value: value + b"0")).value == b"20"
    assert [done(client.increment("b")), done(client.increment("b", 5))] == [21, 26]
    assert [item[:2] for item in other.list()] == [(b"b", b"26")]


@tries("Renewed", Client="renew lifetime present")
def test_keys_that_expire(client: Any, other: Client, done: Any) -> None:
    revision = done(client.put("a", "1", ttl=LONG_S)).revision
    renewed = done(client.renew("a", revision, LONG_S))
    assert isinstance(renewed, raftudp.Renewed) and renewed
    assert not done(client.renew("a", revision - 1, LONG_S))
    assert LONG_S / 2 < done(client.lifetime("a")) < 2 * LONG_S

    async def is_present(_: None) -> None:
        assert other.list_names() == [b"a", b"here"]

    done(inside(client.present("here", "yes", ttl=LONG_S), is_present))
    done(client.put("brief", "", ttl=1))
    wait_until(lambda: other.list_names() == [b"a"])


@tries(
    *("LeaseInfo", "LeaseExists", "LeaseNotFound"),
    Client="grant_lease renew_lease lease_info leases revoke_lease lease keep_lease_alive",
    Lease="check left_s",
)
def test_leases(client: Any, other: Client, done: Any) -> None:
    granted = done(client.grant_lease(LONG_S, lease_id=7))
    assert isinstance(granted, raftudp.LeaseInfo) and (granted.id, granted.ttl) == (7, LONG_S)
    with pytest.raises(raftudp.LeaseExists):
        done(client.grant_lease(LONG_S, lease_id=7))

    async def use(lease: Any) -> None:
        lease.check()
        assert is_a(lease, "Lease", client) and 0 < lease.left_s <= LONG_S
        other.put(f"key of {lease.id}", "", lease=lease.id)

    done(inside(client.lease(LONG_S), use))
    done(inside(client.keep_lease_alive(7), use))
    assert done(client.leases()) == [7] and done(client.renew_lease(7)).ttl == LONG_S
    assert list(done(client.lease_info(7, keys=True)).keys) == other.list_names() == [b"key of 7"]
    done(client.revoke_lease(7))
    assert other.list() == []
    with pytest.raises(raftudp.LeaseNotFound):
        done(client.renew_lease(7))


@tries(
    *("Holder", "LockHeld", "LockLost"),
    Client="lock holder",
    Lock="acquire release locked held",
    Held="check condition is_forked left_s",
)
def test_a_lock_has_one_holder(client: Any, other: Client, done: Any) -> None:
    lock = client.lock("job", ttl=LONG_S, owner="me")
    assert is_a(lock, "Lock", client) and done(lock.acquire()) and lock.locked()
    held = lock.held
    holder = done(client.holder("job"))
    assert isinstance(holder, raftudp.Holder) and holder.token == held.token
    assert is_a(held, "Held", client) and 0 < held.left_s <= LONG_S
    assert not held.is_forked
    held.check()
    with pytest.raises(raftudp.LockHeld), other.lock("job", wait=False):
        pass
    assert other.transact(condition := held.condition, {"a": "1"})
    done(lock.release())
    assert not lock.locked() and not other.transact(condition, {"a": "2"})
    with pytest.raises(raftudp.LockLost):
        held.check()
    with other.lock("job", wait=False, ttl=LONG_S) as later:
        assert later.token > holder.token


@tries(Client="run_as_leader close")
def test_a_leader_runs_with_the_lock(client: Any, other: Client, done: Any) -> None:
    def lead(held: Any) -> bool:
        holder = other.holder("leader")
        return holder is not None and holder.token == held.token

    async def lead_async(held: Any) -> bool:
        return lead(held)

    function = lead_async if isinstance(client, AsyncClient) else lead
    assert done(client.run_as_leader("leader", function, ttl=LONG_S)) is True
    assert other.holder("leader") is None
    done(client.close())
    with pytest.raises(raftudp.ClientError, match="closed"):
        done(client.get("a"))


def test_locks_that_outlast_their_use(real: RealCluster, other: Client, done: Any) -> None:
    with other.lock("stopping", ttl=LONG_S) as held:
        ask_to_end(held, "the program stops")
        assert held.lost.is_set() and other.holder("stopping")
        with pytest.raises(raftudp.LockLost, match="the program stops"):
            held.check()

    async def take(client: AsyncClient) -> None:
        handover = LockHandover(client.lock("taken", ttl=LONG_S))
        taken = await handover.take()
        assert handover.may_be_taken
        assert other.transact(taken.condition, delete=list(taken.condition))

    done(inside(AsyncClient(real.servers, key_file=real.key_file), take))


@tries(
    Client="watch",
    Watch="read take_all position revision is_current is_starting close",
    Change="create_revision version lease",
)
def test_a_watch(client: Any, other: Client, done: Any) -> None:
    first = other.put("a/1", "x").revision
    watch = client.watch("a/")
    assert is_a(watch, "Watch", client) and watch.is_starting
    change = done(following(watch))
    assert isinstance(change, raftudp.Change) and change[:3] == (b"a/1", b"x", first)
    assert (change.create_revision, change.version, change.lease) == (first, 1, 0)
    other.put("b", "elsewhere")
    last = other.delete("a/1").revision
    while not (changes := watch.take_all()):
        done(watch.read())
    assert changes == [(b"a/1", None, last, False)]
    assert watch.revision == last and watch.is_current and not watch.is_starting
    again = client.watch("a/", after=watch.position)
    other.put("a/2", "y")
    assert done(following(again)).key == b"a/2"
    for one in (watch, again):
        done(one.close())


@tries(Client="mirror", Mirror="sync get keys values items copy age close")
def test_a_mirror(client: Any, other: Client, done: Any) -> None:
    other.transact(put={"a/1": "x", "b": "elsewhere"})
    mirror = done(client.mirror("a/"))
    other.put("a/1", "y")
    done(mirror.sync())
    assert is_a(mirror, "Mirror", client) and mirror.age >= 0
    done(mirror.close())
    assert mirror.copy() == dict(mirror.items()) == {b"a/1": b"y"}
    assert (list(mirror.keys()), list(mirror.values()), mirror.get("a/1")) == (
        [b"a/1"],
        [b"y"],
        b"y",
    )


@tries(
    *("TypedChange", "InvalidValue"),
    Client="view",
    TypedView="put get update items delete watch mirror",
    TypedWatch="position close",
    TypedMirror="errors",
)
def test_a_view(client: Any, other: Client, done: Any) -> None:
    other.put("elsewhere", "7")
    view = client.view("n/", int)
    done(view.put("a", 1))
    assert is_a(view, "TypedView", client) and done(view.update("a", lambda n: n + 1)) == 2
    assert other.list_names() == [b"elsewhere", b"n/a"]
    assert done(view.get("a")) == 2 and done(view.items()) == [("a", 2)]
    watch = view.watch()
    change = done(following(watch))
    assert isinstance(change, raftudp.TypedChange) and change[:2] == ("a", 2)
    assert is_a(watch, "TypedWatch", client) and watch.position
    done(watch.close())
    other.put("n/bad", "many")
    with pytest.raises(raftudp.InvalidValue):
        done(view.get("bad"))
    mirror = done(view.mirror())
    assert is_a(mirror, "TypedMirror", client)
    assert (mirror.copy(), list(mirror.errors)) == ({"a": 2}, ["bad"])
    done(mirror.close())
    assert done(view.delete("a")) and done(view.get("a")) is None


@tries("JobCounts", "JobLost", Job="check")
def test_a_job_belongs_to_its_worker_while_it_runs(client: Any, done: Any) -> None:
    queue = client.queue("q/", int, ttl=LONG_S)
    jobs = []

    def run(job: Any) -> None:
        job.check()
        jobs.append(job)

    async def run_async(job: Any) -> None:
        run(job)

    done(queue.put(1))
    assert done(queue.counts()) == raftudp.JobCounts(waiting=1, running=0, failed=0)
    done(queue.work(run_async if isinstance(client, AsyncClient) else run, until_empty=True))
    (job,) = jobs
    assert is_a(job, "Job", client) and is_a(queue, "JobQueue", client)
    with pytest.raises(raftudp.JobLost):
        job.check()


@tries("StateMachine", "Rejected", "CallRejected", Client="call ask")
def test_a_state_machine_of_the_user(client: Any, done: Any) -> None:
    assert set(dir(Notes)) >= {name for name in dir(raftudp.StateMachine) if name[0] != "_"}
    assert done(client.call("milk")) == b"noted"
    with pytest.raises(raftudp.Rejected) as own:
        Notes().apply(b"")
    with pytest.raises(raftudp.CallRejected, match=str(own.value)):
        done(client.call(""))
    assert done(client.ask("?")) == b"milk"


@tries("InvalidRequest", "NotDone", "ClientError", "ConfigurationError", "RaftudpError")
def test_errors_have_a_common_base(client: Any, done: Any) -> None:
    with pytest.raises(raftudp.InvalidRequest) as raised:
        done(client.put("k" * 5_000, ""))
    assert {raftudp.ClientError, raftudp.RaftudpError} < set(raised.type.__mro__)
    with pytest.raises(raftudp.NotDone):
        done(client.put("a", "", lease=404))
    with pytest.raises(raftudp.ConfigurationError, match="0 replicas"):
        raftudp.LocalCluster(0)


def test_compare_and_set_compares_no_bytes_with_a_number(real: RealCluster) -> None:
    """`python -bb` raises BytesWarning for that."""
    program = """
import sys
from raftudp import Client

with Client(sys.argv[1], key_file=sys.argv[2], timeout=60) as client:
    assert client.compare_and_set("a", None, "red")
    assert client.compare_and_set("a", "red", "blue")
    assert client.compare_and_set("a", "blue", "green", ttl=600)
    assert client.delete("a")
"""
    command = [sys.executable, "-bb", "-c", program, real.servers, str(real.key_file)]
    subprocess.run(command, check=True)


def test_a_deletion_of_many_keys_spares_one_that_has_changed(other: Client) -> None:
    other.transact(put={"same": "1", "changed": "2"})
    deletions = [raftudp.ConditionalChange(key, b"1", None) for key in (b"same", b"changed")]

    outcomes = change_all(other, deletions, timeout=LONG_S)

    assert [change.key for change, found in outcomes if found is not None] == [b"changed"]
    assert other.list_names() == [b"changed"]
