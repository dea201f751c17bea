"""Each time to live can be a `timedelta`, and none can be False or 0."""

from datetime import timedelta
from typing import Any

import pytest

from raftudp import Client, InvalidRequest

DAY = timedelta(days=1)


def days_left(client: Client, key: str) -> float:
    return round(client.lifetime(key) / DAY.total_seconds(), 1)


def test_calls_take_a_timedelta(client: Any, other: Client, done: Any) -> None:
    done(client.renew("a", done(client.put("a", "1", ttl=DAY)).revision, 10 * DAY))
    done(client.compare_and_set("b", None, "1", ttl=DAY))
    done(client.view("", int).put("c", 1, ttl=DAY))
    done(client.put("c", "2", ttl=2 * DAY, must_exist=True))
    done(client.increment("d", ttl=1.5 * DAY))
    done(client.put("e", "1", lease=done(client.grant_lease(30 * DAY))))
    assert [days_left(other, key) for key in "abcde"] == [10, 1, 2, 1.5, 30]
    for wrong in (-DAY, timedelta(0), timedelta.max):
        with pytest.raises(InvalidRequest):
            done(client.put("f", "1", ttl=wrong))
        with pytest.raises(InvalidRequest):
            done(client.grant_lease(wrong))


@pytest.mark.parametrize("ttl", [False, 0, ""])
def test_a_false_time_does_not_make_a_key_permanent(
    client: Any, other: Client, done: Any, ttl: object
) -> None:
    revision = other.put("a", "1", ttl=DAY).revision
    view = client.view("", int)
    calls = [
        lambda: client.put("a", "2", ttl=ttl),
        lambda: client.put("a", "2", ttl=ttl, must_exist=True),
        lambda: client.compare_and_set("a", revision, "2", ttl=ttl),
        lambda: client.transact(put={"a": "2"}, ttl=ttl),
        lambda: client.update("a", lambda _: "2", ttl=ttl),
        lambda: client.increment("new", ttl=ttl),
        lambda: client.renew("a", ttl=ttl),
        lambda: client.renew("a", revision, ttl),
        lambda: view.put("a", 2, ttl=ttl),
        lambda: view.update("a", lambda _: 2, ttl=ttl),
        lambda: view.renew("a", ttl=ttl),
    ]

    for call in calls:
        with pytest.raises(InvalidRequest, match="ttl"):
            done(call())

    assert other.list() == [(b"a", b"1", revision)]
    assert days_left(other, "a") == 1


def test_a_view_takes_none_for_no_expiry_and_refuses_a_false_lease(
    client: Any, other: Client, done: Any
) -> None:
    view = client.view("", int)

    with pytest.raises(InvalidRequest, match="expected a lease"):
        done(view.put("a", 1, lease=False))
    assert other.get("a") is None

    done(view.put("a", 1, ttl=None, lease=None, keep_lease=False))
    assert other.get("a").expires is False


def test_blocks_take_a_timedelta(other: Client) -> None:
    with other.lock("day", ttl=DAY), other.present("here", "", ttl=DAY):
        assert days_left(other, "raftudp/lock/day") == days_left(other, "here") == 1
    with other.lease(DAY) as lease:
        assert lease.ttl == 86_400
    assert other.run_as_leader("day", lambda held: held.left_s, ttl=DAY) > 80_000
    jobs = other.queue("jobs/", int, ttl=DAY, retry_delay=DAY)
    seen = []
    jobs.put(1)
    jobs.work(lambda job: seen.append(days_left(other, f"jobs/claims/{job.id}")), until_empty=True)
    assert seen == [1]


def test_delays_take_a_timedelta(other: Client) -> None:
    def fail(_: object) -> None:
        jobs.stop()
        raise ValueError

    with other.lock("held", ttl=600, hold=DAY):
        pass
    assert days_left(other, "raftudp/lock/held") == 1
    other.delete("raftudp/lock/held")
    jobs = other.queue("jobs/", int, retry_delay=DAY)
    job = jobs.put(1)
    jobs.work(fail)
    assert days_left(other, f"jobs/claims/{job}") == 1
