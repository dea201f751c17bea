"""A user's program. Any release can leave data with it, and the previous one can use all calls.

Run by `released_version.run_program`: FUNCTION SERVER... It prints the result as JSON.
"""

import asyncio
import json
import os
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, replace
from itertools import islice
from typing import Any

import raftudp
from raftudp import Client

VERSION = tuple(map(int, raftudp.__version__.split(".")[:2]))
LARGE = b"0123456789abcdef" * 65_536
MANY = [b"many/%04d" % number for number in range(1_100)]
"""More than a page."""
HOUR_S = 3_600
TIMED_TRANSACTIONS = 13
"""The feature level from which a transaction takes `ttl`."""


class Sum:
    """A state machine that adds numbers."""

    version = 1

    def __init__(self) -> None:
        self.total = 0

    def apply(self, command: bytes) -> bytes:
        self.total += int(command)
        return self.save()

    def read(self, _: bytes) -> bytes:
        return self.save()

    def save(self) -> bytes:
        return b"%d" % self.total

    def load(self, data: bytes) -> None:
        self.total = int(data)


@dataclass(frozen=True)
class Mail:
    to: str
    copies: int = 1


def connect(kind: Any = Client) -> Any:
    return kind(sys.argv[2:], key_file=os.environ["RAFTUDP_KEY_FILE"], timeout=60)


@contextmanager
def raises(error: type[Exception]) -> Iterator[None]:
    """As in pytest, whose import would take longer than this program."""
    try:
        yield
    except error:
        return
    raise AssertionError(f"no {error.__name__}")


def count(client: Client) -> int:
    """Returns the last revision."""
    return max(client.put("counter", str(number)).revision for number in range(100))


def read_alone(client: Client) -> str:
    """Alternate writes with small reads of each kind. Returns the client's version."""
    with connect() as writer:
        for number in range(30):
            value = b"%d" % number
            ttl = HOUR_S if number % 2 else None
            writer.delete("alone/a")
            assert client.count("alone/") == 0

            revision = writer.put("alone/a", value, ttl=ttl).revision
            assert client.get("alone/a") == (b"alone/a", value, revision)
            assert client.list("alone/") == [(b"alone/a", value, revision)]
            assert (client.lifetime("alone/a") is None) == (ttl is None)

            if ttl is None:
                client.update("alone/a", lambda old: old + b"!")
                assert writer.get("alone/a").value == value + b"!"
            else:
                with raises(raftudp.InvalidRequest):
                    client.update("alone/a", lambda old: old + b"!")
    return raftudp.__version__


def items(client: Client) -> list[tuple[str, str, int]]:
    return [(one.key.hex(), one.value.hex(), one.revision) for one in client.list()]


def instances(client: Client) -> dict[str, str]:
    """The instance ID of each replica."""
    answers = [one.answer for one in client.status(timeout=30)]
    return {answer.name: answer.incarnation.hex() for answer in answers}


def leave_data(client: Client) -> list[tuple[str, str, int]]:
    """Some of each kind. Returns all items."""
    for key, value in ((b"a", b"1"), (b"large", LARGE), (b"\x01\xff", b"\xff\0"), (b"gone", b"")):
        client.put(key, value)
    assert client.compare_and_set("a", "1", "2").swapped and client.delete("gone").found
    if VERSION >= (0, 2):
        assert client.transact(expect={"a": "2"}, put={"b": "", "x/1": ""})
    if VERSION >= (0, 3):
        client.put("expiring", "1", ttl=HOUR_S)
    if VERSION >= (0, 5):
        client.delete_prefix("x/")
    if (0, 5) <= VERSION < (0, 7):
        client.grant_leases({7: 1_000 * HOUR_S}, timeout=60)
    if VERSION >= (0, 7):
        client.grant_lease(HOUR_S, lease_id=7)
    if VERSION >= (0, 6):
        client.put("leased" * 500, "1", lease=7)
    if VERSION >= (0, 9):
        client.view("mails/", Mail).put("first", Mail("ann"))
        client.increment("visits", 5)
        jobs = client.queue("jobs/", Mail, attempts=1)
        jobs.put(Mail("failed"))
        jobs.work(lambda _: 1 / 0, until_empty=True)
        jobs.put(Mail("waiting"))
    if VERSION >= (0, 10):
        client.increment("hourly", ttl=HOUR_S)
    if VERSION >= (0, 14):
        use_timed_transactions(client)
    return items(client)


def renew_lease(client: Client) -> None:
    """Renew the lease of `leave_data`."""
    client.renew_lease(7)


def use_typed_data(client: Client) -> None:
    """Continue with the objects, the counter and the jobs of `leave_data`."""
    assert client.view("mails/", Mail).get("first") == Mail("ann")
    assert client.increment("visits") == 6
    jobs = client.queue("jobs/", Mail)
    done = []
    assert jobs.counts() == (1, 0, 1)
    for job_id in dict(jobs.failed.items()):
        jobs.retry(job_id)
    jobs.work(lambda job: done.append(job.value.to), until_empty=True)
    assert sorted(done) == ["failed", "waiting"]


def use_failure_and_expiring_counter(client: Client, *, has_lease: bool) -> None:
    """Continue with those of `leave_data`. The counter's lease ends, if it has one."""
    (failure,) = client.queue("jobs/", Mail).failures()
    assert "ZeroDivisionError" in failure.reason
    assert client.increment("hourly", ttl=1) == 2 and client.lifetime("hourly") > HOUR_S / 2
    lease = client.get("hourly").lease
    assert bool(lease) == has_lease
    if has_lease:
        client.revoke_lease(lease)


def use_keys(client: Client) -> None:
    async def put_many() -> None:
        async with connect(raftudp.AsyncClient) as other:
            await asyncio.gather(*(other.put(key, key) for key in MANY))
            assert [one.value for one in await asyncio.gather(*map(other.get, MANY))] == MANY

    revision = client.put("a", "1").revision
    assert client.get("a") == (b"a", b"1", revision) and client.get("absent") is None
    assert (
        client.compare_and_set("a", "1", "2").swapped
        and not client.compare_and_set("a", "1", "3").swapped
    )
    assert client.delete("a").found and not client.delete("a").found
    client.put("large", LARGE)
    assert client.compare_and_set("large", LARGE, LARGE[::-1]).swapped
    assert client.get("large").value == client.list("large")[0].value == LARGE[::-1]
    asyncio.run(put_many())
    assert [one.key for one in client.list("many/")] == MANY
    assert [one.key for one in client.list("many/", after=MANY[4], limit=2)] == MANY[5:7]
    (leader,) = {one.answer.leader.name for one in client.status(timeout=30)}
    assert {one.key for one in client.store(leader).items} >= {b"large", *MANY}


def use_watches(client: Client) -> None:
    with client.watch("many/") as watch, client.mirror("many/") as mirror:
        assert [change.key for change in islice(watch, len(MANY))] == MANY
        position = watch.position
        done = client.transact(expect={MANY[0]: MANY[0]}, put={MANY[0]: LARGE}, delete=[MANY[1]])
        changes = sorted(islice(watch, 2))
        assert [change[:3] for change in changes] == [
            (MANY[0], LARGE, done.revision),
            (MANY[1], None, done.revision),
        ]
        while MANY[1] in mirror:
            time.sleep(0.01)
    with client.watch("many/", after=position) as watch:
        assert sorted(islice(watch, 2)) == changes
    assert not client.transact(expect={MANY[0]: done.revision - 1}, delete=[MANY[0]])
    assert client.update(MANY[0], lambda _: b"short").value == b"short"
    assert client.explain()


def use_locks(client: Client) -> None:
    def take_turns(_: int) -> None:
        with connect() as other:
            for _ in range(3):
                with other.lock("job", timeout=60) as held:
                    tokens.append(held.token)
                    assert other.holder("job").token == held.token

    tokens: list[int] = []
    with (
        connect() as other,
        client.lock("job"),
        raises(raftudp.LockHeld),
        other.lock("job", wait=False),
    ):
        pass
    with ThreadPoolExecutor() as pool:
        list(pool.map(take_turns, range(3)))
    assert tokens == sorted(set(tokens)) and client.holder("job") is None


def use_expiry_and_machine(client: Client) -> None:
    assert client.renew("expiring", client.put("expiring", "", ttl=600).revision, HOUR_S)
    assert client.lifetime("expiring") > 600
    before = int(client.ask(b""))
    assert int(client.call(b"2")) == int(client.ask(b"")) == before + 2
    assert client.compare().equal


def use_concurrent_calls(client: Client) -> None:
    """Their answers are ready together, and a replica must send them in a form that is known."""

    async def call_many() -> list[bytes]:
        async with connect(raftudp.AsyncClient) as other:
            return await asyncio.gather(*(other.call(b"1") for _ in range(50)))

    first = int(client.ask(b"")) + 1
    assert sorted(map(int, asyncio.run(call_many()))) == list(range(first, first + 50))


def use_recipes(client: Client) -> None:
    with client.present("here", "1"):
        assert [one.key for one in client.read_page("here").items] == [b"here"]
    assert client.run_as_leader("work", lambda _: 7) == 7


def use_prefixes(client: Client) -> None:
    with client.watch("many/01") as watch:
        keys = [change.key for change in islice(watch, 100)]
        assert client.delete_prefix("many/").deleted == len(MANY) - 1
        assert [change[:2] for change in islice(watch, 100)] == [(key, None) for key in keys]


def use_leases_and_revisions(client: Client) -> None:
    with client.lease(600) as lease:
        first = client.put("leased", "1", lease=lease.id).revision
        client.put("leased", "2", keep_lease=True)
        assert (client.get("leased").version, client.get("leased").lease) == (2, lease.id)
        assert client.renew_lease(lease.id).ttl == 600 and lease.id in client.leases()
        assert list(client.lease_info(lease.id, keys=True).keys) == [b"leased"]
    assert client.get("leased", revision=first).value == b"1"
    with client.watch("leased", after=first) as watch:
        assert [change.value for change in islice(watch, 2)] == [b"2", None]
    assert client.get("absent", stale=True) is None and not client.list("absent", stale=True)
    with raises(raftudp.LeaseNotFound):
        client.put("leased", "", lease=lease.id)
    with raises(raftudp.FutureRevision):
        client.list(revision=first + 10**6)
    assert client.feature_level(timeout=30).level


def use_existing_keys(client: Client) -> None:
    lease = client.grant_lease(600, lease_id=70).id
    with raises(raftudp.LeaseExists):
        client.grant_lease(600, lease_id=lease)
    with raises(raftudp.KeyNotFound):
        client.put("kept", "", must_exist=True)
    with client.keep_lease_alive(lease):
        client.put("kept", "1", lease=lease)
        client.update("kept", lambda _: b"2", keep_lease=True)
        assert client.get("kept").lease == lease and len(client.list_names("kept")) == 1
    client.revoke_lease(lease)


def use_views(client: Client) -> None:
    mails = client.view("mails/", Mail)
    mails.put("a", Mail("ann"))
    with mails.watch() as watch, mails.mirror() as mirror:
        assert next(watch).value == mirror["a"] == mails.get("a") == Mail("ann")
        mails.update("a", lambda mail: replace(mail, copies=2))
        assert next(watch).value == Mail("ann", 2)
    assert dict(mails.items()) == {"a": Mail("ann", 2)} and client.count("mails/") == 1
    client.put("mails/b", "no JSON")
    with raises(raftudp.InvalidValue):
        mails.get("b")
    assert mails.delete("b") and mails.get("b") is None
    assert [client.increment("visits", by) for by in (1, 5)] == [1, 6]


def use_queues(client: Client) -> None:
    def send(job: Any) -> None:
        job.check()
        job.finish(put={f"sent/{job.value.to}": str(1 // job.value.copies)})

    jobs = client.queue("jobs/", Mail, attempts=1)
    jobs.put(Mail("ann"))
    failing = jobs.put(Mail("bob", 0))
    jobs.work(send, until_empty=True)
    assert jobs.counts() == (0, 0, 1)
    jobs.retry(failing)
    jobs.work(lambda _: None, until_empty=True)
    assert jobs.counts() == (0, 0, 0) and client.count("sent/") == 1


def use_expiring_counters(client: Client) -> None:
    with client.mirror("rate/") as mirror:
        assert [client.increment("rate/ann", ttl=ttl) for ttl in (600, HOUR_S)] == [1, 2]
        mirror.sync()
        assert mirror["rate/ann"] == b"2" and client.lifetime("rate/ann") < HOUR_S / 2


def renew_long_leases(client: Client) -> None:
    """The leases 1 and 2 have an hour. Each way to renew gets its own."""
    assert client.renew_lease(1).ttl == HOUR_S
    with client.keep_lease_alive(2) as lease:
        assert lease.ttl == HOUR_S


def use_concurrent_jobs(client: Client) -> None:
    jobs = client.queue("parallel/", Mail, attempts=1)
    failing, *_ = [jobs.put(Mail("ann", copies)) for copies in range(4)]
    jobs.work(lambda job: 1 / job.value.copies, concurrency=2, until_empty=True)
    assert [(one.id, one.attempts) for one in jobs.failures()] == [(failing, 1)]
    jobs.retry(failing)
    jobs.work(lambda _: jobs.stop())
    assert jobs.counts() == (0, 0, 0)


def use_explicit_deletion(client: Client) -> None:
    mails = client.view("mails/", Mail)
    mails.put("sent", Mail("ann"))
    mails.update("sent", lambda _: raftudp.DELETE)
    assert mails.get("sent") is None


def use_timed_transactions(client: Client) -> None:
    """Needs the level `TIMED_TRANSACTIONS`. It leaves keys under `timed/`, each with an hour."""
    client.delete_prefix("timed/")
    keys = ["timed/alone", "timed/renewed", "timed/result"]
    assert client.transact(put={"timed/alone": "1"}, ttl=HOUR_S)

    client.put("timed/renewed", "1", ttl=600)
    assert client.renew("timed/renewed", ttl=HOUR_S)

    jobs = client.queue("timed-jobs/", Mail, attempts=1)
    jobs.put(Mail("ann"))
    jobs.work(lambda job: job.finish(put={"timed/result": "1"}, ttl=HOUR_S), until_empty=True)

    pair = {"timed/first": "1", "timed/second": "2"}
    ttl = HOUR_S if VERSION == (0, 14) else dict.fromkeys(pair, HOUR_S)
    assert client.transact(put=pair, ttl=ttl)
    keys += pair

    assert all(client.lifetime(key) > HOUR_S / 2 for key in keys)


def use_timed_transactions_or_fail(client: Client) -> None:
    """Below their level, they are refused."""
    if client.feature_level(timeout=30).level >= TIMED_TRANSACTIONS:
        use_timed_transactions(client)
        return

    with raises(raftudp.NotDone):
        client.transact(put={"timed/alone": "1"}, ttl=HOUR_S)
    assert client.get("timed/alone") is None


def begin_restore(client: Client) -> None:
    """Send all but the switch. Repeat the block, so that a snapshot has the restore."""
    from raftudp.client.restore_requests import RestoreRequests
    from raftudp.store.keys.slices import RecordsSlice
    from raftudp.store.restores.commands import BeginRestore, RestoreBlock, Source

    requests = RestoreRequests(client)
    client.put("earlier", "")
    requests.execute(
        BeginRestore(9, "file", Source.OTHER_CLUSTER, 1, len(LARGE), False), timeout=60
    )
    block = RestoreBlock(9, 0, (RecordsSlice((b"saved",), ((2).to_bytes(8) + LARGE,)),))
    for _ in range(70):
        requests.execute(block, timeout=60)


def fill_the_store(client: Client) -> None:
    for size in (300_000, 15_000, 500):
        with raises(raftudp.StoreFull):
            for number in range(100):
                key = f"fill/{size}/{number}"
                client.put(key, LARGE[:size])
        assert client.get(key) is None
    assert client.delete("large").found and client.put(key, "again")


def reverse_large_values(client: Client) -> int:
    """Reverses each value under `large/`, several at a time. Returns how many there are."""

    def reverse(key: bytes) -> None:
        client.put(key, client.get(key).value[::-1])

    keys = [one.key for one in client.list("large/")]
    with ThreadPoolExecutor(4) as pool:
        return len(list(pool.map(reverse, keys)))


def use_all(client: Client) -> str:
    """Needs the state machine `Sum`, and a low data limit. Returns the client's version."""
    for use in (
        use_keys,
        use_watches,
        use_locks,
        use_expiry_and_machine,
        use_concurrent_calls,
        use_recipes,
        use_prefixes,
        use_leases_and_revisions,
        use_existing_keys,
        use_views,
        use_queues,
        use_expiring_counters,
        use_concurrent_jobs,
        use_explicit_deletion,
        use_timed_transactions_or_fail,
        fill_the_store,
    ):
        use(client)
    return raftudp.__version__


if __name__ == "__main__":
    with connect() as connected:
        print(json.dumps(globals()[sys.argv[1]](connected)))
