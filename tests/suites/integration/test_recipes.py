"""The recipes of the manual run as they are printed, with the real libraries.

A recipe is a program in a guide whose first line has the name of its file.
"""

import asyncio
import re
import shlex
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from raftudp import AsyncClient, Client, InvalidRequest, LocalCluster, LockLost, NoAnswer
from tests.suites.integration.recipes import RECIPES, Program, Start, paused, wait_until
from tests.suites.integration.replicas import TIMEOUT_S
from tests.suites.manual import block

pytest_plugins = ["raftudp.testing"]

COMMANDS = {
    "raftudp": block("guides/use/cron-jobs.md", "--forever").text,
    "uvicorn": block("guides/python/asyncio.md", "uvicorn").text,
    "gunicorn": block("guides/python/locks.md", "gunicorn").text,
}
TTL_S = 5
"""For keys that must not expire. They are renewed after a third, so a stall of 3 s does no harm."""


@pytest.fixture
def client(raftudp_client: Client) -> Client:
    return raftudp_client


def test_the_pages_need_no_internal_terms() -> None:
    """And this file knows each of their recipes."""
    for recipe in RECIPES.values():
        assert not re.findall("(?i)marker|epoch|session", recipe.page.read_text()), recipe.page
    assert len(RECIPES) == 21


def test_the_nightly_job_is_repeated_until_it_is_done(
    start: Start, client: Client, tmp_path: Path
) -> None:
    """A failure leaves no record. Then one of three machines makes the report."""
    report = tmp_path / f"report-{datetime.now(UTC).date()}.txt"
    report.mkdir()
    assert start("python nightly.py").wait() == 1
    assert client.list() == []
    report.rmdir()
    machines = [start("python nightly.py") for _ in range(3)]
    assert [machine.wait() for machine in machines] == [0, 0, 0]
    assert sum("making the report" in machine.output for machine in machines) == 1
    assert report.read_text() == "all is well\n"
    (record,) = client.list("nightly/done/")
    assert client.lifetime(record.key) > timedelta(days=29).total_seconds()


@pytest.mark.parametrize(
    ("command", "lock", "sign"),
    [
        (COMMANDS["raftudp"], "beat", "Sending due task"),
        ("python worker.py", "worker", "working"),
        ("python scheduler.py", "scheduler", "tick"),
        ("python async_scheduler.py", "scheduler", "tick"),
        (COMMANDS["uvicorn"] + " --port 0", "clean-up", "cleaning up"),
    ],
    ids=["celery", "worker", "apscheduler", "async-apscheduler", "fastapi"],
)
def test_one_of_two_processes_works(
    start: Start, client: Client, command: str, lock: str, sign: str
) -> None:
    """After SIGTERM the lock is released, and the other one takes over."""
    both = [start(command), start(command)]
    wait_until(lambda: any(program.output.count(sign) > 1 for program in both))
    standby, leader = sorted(both, key=lambda program: sign in program.output)
    assert sign not in standby.output
    holder = client.holder(lock)
    assert leader.stop() == (-signal.SIGTERM if "uvicorn" in command else 0)
    assert client.holder(lock) != holder
    standby.expect(sign)
    assert "Traceback" not in leader.output + standby.output


def test_fastapi_has_live_settings_and_a_queue(start: Start, client: Client) -> None:
    """A change reaches the running service, and a bad value does no harm."""
    assert len(RECIPES["service.py"].text.splitlines()) <= 60
    service = start(COMMANDS["uvicorn"] + " --port 0")
    assert b"hello" in service.fetch()
    client.put("settings/shop", '{"greeting": "hi"}')
    wait_until(lambda: b'"hi"' in service.fetch())
    client.put("settings/shop", "{")
    service.expect("'settings/shop' does not fit")
    service.fetch("POST", "/emails?to=ada")
    service.expect("hi ada")
    wait_until(lambda: b'"sent":1' in service.fetch())
    (sent,) = client.list("sent/")
    assert client.lifetime(sent.key)


def test_a_look_keeps_the_cart(start: Start, client: Client) -> None:
    """It creates no cart, and does not write one."""
    start("python cart.py").expect(r"\[\]")
    assert client.list() == []
    start("python cart.py tea").expect(r"\['tea'\]")
    cart = client.get("carts/ada")
    assert client.renew("carts/ada", ttl=600)

    start("python cart.py").expect(r"\['tea'\]")

    assert client.lifetime("carts/ada") > 1_000
    assert client.get("carts/ada") == cart


def test_the_result_of_a_job_is_typed_and_expires(start: Start, client: Client) -> None:
    start("python invoices.py").expect(r"Invoice\(total=7\)")

    invoice, last = client.list()
    assert client.lifetime(invoice.key) > 80_000
    assert client.lifetime(last.key) is None


def test_a_bad_setting_is_ignored(start: Start) -> None:
    shop = start("python shop.py")
    shop.expect("limit is 100")
    for command in block("guides/python/watches.md", "raftudp put").text.splitlines():
        assert start(command).wait() == 0
    shop.expect("(?s)does not fit.*limit is 5")


def test_an_agent_never_goes_back_during_a_promotion(start: Start, client: Client) -> None:
    """The values are typed with spaces, as a person does."""
    agent = start("python agent.py web-1")
    agent.expect("no version")
    client.put("fleet/stable", '{"version": "1.0"}')
    agent.expect("run 1.0")
    assert start(block("guides/python/transactions.md", "put fleet/canary").text).wait() == 0
    agent.expect("run 2.0")

    start("python promote.py").expect("promoted 2.0")
    agent.expect("run 2.0", 2)
    start("python promote.py").expect("no canary")
    client.put("fleet/stable", "{")
    agent.expect("does not fit")

    assert re.findall("run (.*)", agent.output) == ["1.0", "2.0", "2.0"]
    assert "Traceback" not in agent.output


@pytest.mark.parametrize(("option", "imports"), [("", 3), ("--preload", 1)])
def test_one_gunicorn_worker_migrates(start: Start, option: str, imports: int) -> None:
    """No worker is ready before that."""
    server = start(f"{COMMANDS['gunicorn']} --bind 127.0.0.1:0 {option}")
    server.expect("ready", imports)
    assert server.fetch() == b"hello\n"
    assert re.findall("migrating|ready", server.output) == ["migrating", *["ready"] * imports]


def test_the_job_of_a_dead_worker_is_taken_again(start: Start, client: Client) -> None:
    """Other jobs are done meanwhile, and one that fails is kept."""
    assert start("python jobs.py 600 0.01 -1").wait() == 0
    first = start("python jobs.py")
    first.expect("started 600")
    second = start("python jobs.py")
    jobs = client.queue("jobs/", float)
    wait_until(lambda: jobs.counts() == (0, 1, 1))
    assert re.findall(r"started (\S+)", second.output) == ["0.01", *["-1.0"] * 3]
    first.kill()
    second.expect("started 600")


def test_the_new_mailer_works_on_both_queues(start: Start, client: Client) -> None:
    """test_deploy.py tries these steps under load."""
    client.queue("emails/", dict).put({"to": "ada"})
    client.queue("emails-2/", dict).put({"to": ["bob"], "language": "fr"})
    mailer = start("python mailer.py")
    mailer.expect(r"to=\['ada'\], language='en'")
    mailer.expect(r"to=\['bob'\], language='fr'")
    assert mailer.stop() == 0 and client.list() == []


def test_a_process_is_listed_while_it_runs(start: Start, client: Client) -> None:
    """SIGTERM changes the key, and then deletes it."""
    member = start("python member.py")
    member.expect("10.0.0.7:8000")
    (ready,) = client.list()

    assert member.stop() == 0 and client.list() == []
    draining = next(client.watch("workers/", after=ready.revision))
    assert b"draining" in draining.value


def test_a_process_that_ends_leaves_the_key_of_its_successor(start: Start, client: Client) -> None:
    old = start("python member.py")
    old.expect("10.0.0.7:8000")
    start("python member.py").expect("10.0.0.7:8000")

    assert old.stop() == 0

    old.expect("draining was not announced.*another lease")
    assert b"ready" in client.get("workers/7").value


def test_a_service_registers_again_after_its_lease_was_lost(start: Start, client: Client) -> None:
    """Both keys get the new lease, and SIGTERM deletes them."""
    service = start("python register.py")
    service.expect("registered")
    (first,) = {item.lease for item in client.list("services/")}
    client.revoke_lease(first)
    service.expect("registered", times=2)
    http, metrics = client.list("services/")
    assert http.lease == metrics.lease and http.lease not in {0, first}
    assert service.stop() == 0 and client.list() == []


def test_the_last_good_settings_are_used_without_a_cluster(
    start: Start, client: Client, raftudp_shared_cluster: LocalCluster
) -> None:
    """A bad value is not applied. Changes arrive again when the cluster is back."""
    client.put("settings/limit", "5")
    first = start("python settings.py")
    first.expect("now .*: 5")
    client.put("settings/limit", "many")
    first.expect("does not fit")
    with paused(raftudp_shared_cluster):
        second = start("python settings.py")
        second.expect("starting with .*: 5")
    client.put("settings/limit", "6")
    first.expect("now .*: 6")
    second.expect("now .*: 6")


def test_the_rate_limit_refuses_the_request_after_the_last(start: Start, client: Client) -> None:
    for in_minute, in_month, answer in (
        (99, 9_999, "allowed"),
        (100, 0, "many"),
        (0, 10_000, "quota"),
    ):
        for minutes in range(3):  # a window may end during the test
            at = datetime.now(UTC) + timedelta(minutes=minutes)
            client.put(f"requests/ada/{int(at.timestamp()) // 60}", str(in_minute))
            client.put(f"quota/ada/{at:%Y-%m}", str(in_month))
        start("python rate_limit.py").expect(answer)


# ---- failures


LEADER = """
import asyncio, sys, time
from pathlib import Path
from raftudp import AsyncClient, Client

ttl, timeout = map(float, sys.argv[1:3])

def work(held):
    print("started")
    held.lost.wait()
    print("stopping")
    while Path("slow").exists():
        time.sleep(0.02)
    held.check()

async def work_async(held):
    print("started")
    try:
        await asyncio.Future()
    finally:
        print("stopping")
        while Path("slow").exists():
            await asyncio.sleep(0.02)

async def main():
    async with AsyncClient(timeout=timeout) as client:
        other = client.run_as_leader("other", lambda held: asyncio.Future(), ttl=ttl)
        await asyncio.gather(other, client.run_as_leader("async", work_async, ttl=ttl))

if sys.argv[3:]:
    asyncio.run(main())
else:
    with Client(timeout=timeout) as client:
        client.run_as_leader("sync", work, ttl=ttl)
print("not reached")
"""
FOREVER = "raftudp lock --forever --ttl 2 command -- sh -c 'echo started; exec sleep 600'"


def start_leaders(start: Start, *, ttl: float, timeout: float) -> list[Program]:
    command = f"python -c {shlex.quote(LEADER)} {ttl} {timeout}"
    leaders = [start(f"{command} {kind}") for kind in ("", "async")]
    for leader in leaders:
        leader.expect("started")
    return leaders


def test_leaders_stop_without_a_cluster_and_start_again(
    start: Start, client: Client, raftudp_shared_cluster: LocalCluster
) -> None:
    """The same holds for `raftudp lock --forever`. One that only waits ends on SIGTERM.

    The time to live can be short, because a lock that is lost in a stall is taken again.
    """
    command = start(FOREVER)
    leaders = start_leaders(start, ttl=2, timeout=0.5)
    command.expect("started")
    with paused(raftudp_shared_cluster):
        command.expect("waiting for the lock", 2)
        for leader in leaders:
            leader.expect("(?s)stopping.*will try again")
    for program in (command, *leaders):
        program.expect("started", 2)
    for name in ("command", "sync", "async"):
        client.put(f"raftudp/lock/{name}", "1 another")
    command.expect("waiting for the lock", 3)
    assert command.stop() == 128 + signal.SIGTERM
    for leader in leaders:
        leader.expect("sync' was lost", 2)
        assert leader.stop() == 0 and not re.search("Traceback|not reached", leader.output)


WAITING_LEADERS = """
import asyncio
from raftudp import AsyncClient

async def stop(name):
    await asyncio.sleep(0.2)
    print(name, "has stopped")

async def plain_call(held):
    print("started")
    await held.lost.wait()
    print("plain_call has stopped")

async def in_finally(held):
    print("started")
    try:
        await held.lost.wait()
    finally:
        await stop("in_finally")

async def awaited_call(held):
    print("started")
    await held.lost.wait()
    await stop("awaited_call")

async def main():
    async with AsyncClient() as client, asyncio.TaskGroup() as leaders:
        for function in (plain_call, in_finally, awaited_call):
            leaders.create_task(client.run_as_leader(function.__name__, function, ttl=2))

asyncio.run(main())
"""


@pytest.mark.parametrize("loss", ["outage", "deleted key"])
def test_a_leader_that_awaits_its_loss_stops_its_service(
    start: Start, client: Client, raftudp_shared_cluster: LocalCluster, loss: str
) -> None:
    names = ("plain_call", "in_finally", "awaited_call")
    program = start(f"python -c {shlex.quote(WAITING_LEADERS)}")
    program.expect("started", len(names))

    with ExitStack() as stack:
        if loss == "outage":
            stack.enter_context(paused(raftudp_shared_cluster))
        else:
            for name in names:
                client.delete(f"raftudp/lock/{name}")

        for name in names:
            program.expect(f"{name} has stopped")

    program.expect("started", 2 * len(names))
    assert program.stop() == 0


def test_a_leader_keeps_its_lock_while_it_stops(
    start: Start, client: Client, tmp_path: Path
) -> None:
    """Also if that takes longer than the time to live."""
    (tmp_path / "slow").touch()
    leaders = start_leaders(start, ttl=TTL_S, timeout=TIMEOUT_S)
    for leader in leaders:
        leader.terminate()
        leader.expect("stopping")
    client.put("clock", "", ttl=TTL_S + 0.5)
    wait_until(lambda: not client.get("clock"))
    assert client.holder("sync") and client.holder("async")
    (tmp_path / "slow").unlink()
    assert [leader.wait() for leader in leaders] == [0, 0]
    assert client.list() == []
    assert not any(re.search("Traceback|not reached", leader.output) for leader in leaders)


def test_forever_ends_with_its_command(start: Start, client: Client) -> None:
    """Also with the status that otherwise means a lost lock."""
    program = start("raftudp lock --forever --quiet once -- sh -c 'exit 125'")
    assert (program.wait(), program.output, client.list()) == (125, "", [])
    assert start("raftudp lock --forever --wait 1 once -- true").wait() == 2


# ---- the calls


def test_run_as_leader_returns_what_its_function_does(client: Client) -> None:
    """Wrong arguments are refused at once. Closing the client ends the call."""
    assert client.run_as_leader("a", lambda held: client.holder("a").owner, owner="me") == "me"
    with pytest.raises(InvalidRequest, match="key"):
        client.run_as_leader("a", lambda held: client.put("", ""))
    with client.lock("a", wait=False):
        for name, function in [("a", lambda: 1), ("a", None), ("a", asyncio.sleep), ("", print)]:
            with pytest.raises(InvalidRequest):
                client.run_as_leader(name, function)
    assert signal.getsignal(signal.SIGTERM) is signal.SIG_DFL
    with ThreadPoolExecutor() as pool, Client() as other:
        calls = [pool.submit(other.run_as_leader, "a", lambda held: held.lost.wait()) for _ in "12"]
        wait_until(lambda: client.holder("a"))
    assert [call.result() for call in calls] == [None, None]


def test_run_as_leader_refuses_a_function_for_the_other_client(client: Client) -> None:
    """A lambda hides that it calls an `async def` function, which would never run."""

    async def use() -> None:
        async with AsyncClient() as other:
            await other.run_as_leader("a", lambda held: None)

    with pytest.raises(InvalidRequest, match="needs `AsyncClient"):
        client.run_as_leader("a", lambda held: asyncio.sleep(0))
    with pytest.raises(InvalidRequest, match="no `async def` function"):
        asyncio.run(use())


def test_a_released_lock_is_not_reported_as_held(client: Client) -> None:
    """A thread or task that outlives the block must learn that the lock has ended."""

    async def use() -> object:
        async with AsyncClient() as other:
            with pytest.raises(InvalidRequest):
                await other.run_as_leader("a", lambda held: other.put("", ""))
            async with other.lock("a") as held:
                return held

    for held in (client.run_as_leader("a", lambda held: held), asyncio.run(use())):
        assert held.lost.is_set() and not held.left_s
        with pytest.raises(LockLost, match="released"):
            held.check()


def test_present_renews_its_key(client: Client) -> None:
    """With both clients, the key does not change, and comes back after a deletion."""

    def outlive_and_return() -> None:
        first = client.list("here/")
        client.put("clock", "", ttl=TTL_S)
        wait_until(lambda: not client.get("clock"))
        assert len(first) == 2 and client.list("here/") == first
        for item in first:
            client.delete(item.key)
        wait_until(lambda: all(client.lifetime(item.key) for item in first))

    async def main() -> None:
        async with AsyncClient() as other, other.present("here/async", "a", ttl=TTL_S):
            await asyncio.to_thread(outlive_and_return)

    with client.present("here/sync", "a", ttl=TTL_S):
        asyncio.run(main())


def test_present_keeps_only_its_own_value(client: Client) -> None:
    """A value that was taken off the lease stays after the block."""
    with client.present("here", "a"):
        client.put("here", "b", lease=0)
    assert client.get("here").value == b"b"
    for ttl in (0, None, "1"):
        with pytest.raises(InvalidRequest), client.present("here", "a", ttl=ttl):
            pass


async def test_asyncio_has_present_and_mirror(
    client: Client, raftudp_shared_cluster: LocalCluster
) -> None:
    """The mirror starts without a cluster only if it is told to."""
    seen: asyncio.Queue[dict[bytes, bytes]] = asyncio.Queue()
    async with AsyncClient() as other:
        with paused(raftudp_shared_cluster):
            mirror = await other.mirror("here", wait=False, on_change=seen.put, timeout=0.2)
            with pytest.raises(NoAnswer):
                await other.mirror(timeout=0.4)
            with client.mirror(wait=False) as blocking:
                assert mirror.age == blocking.age == float("inf")
        assert await seen.get() == {}
        async with mirror, other.present("here", "a"):
            assert await seen.get() == {b"here": b"a"} == mirror
        assert await other.run_as_leader("a", lambda held: other.list("here")) == []
        assert await other.run_as_leader("a", lambda held: other.close()) is None
