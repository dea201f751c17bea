"""A gateway that reaches no leader lets its callers renew their leases at another one."""

import asyncio
from typing import Any

import pytest

from raftudp import AsyncClient
from raftudp.errors import OutcomeUnknown
from raftudp.gateways.etcd.etcd_settings import EtcdSettings
from raftudp.gateways.etcd.loading import etcd_api
from raftudp.gateways.etcd.protocol.messages import pb
from tests.gateways.etcd.grpc_caller import Http2, framed
from tests.gateways.etcd.watch_stream import Watches
from tests.gateways.http.world import GatewayWorld

TIMED_OUT = (14, "etcdserver: request timed out")
LOGIN_TIMED_OUT = (14, "etcdserver: request timed out: this gateway reaches no leader")
OK = (0, "")
RENEWAL = framed(pb.LeaseKeepAliveRequest(ID=5))
NOTICED_S = 3.5
"""The time after which a gateway must have noticed a cut. Go's client renews a lease of 10 s when
6 s are left.
"""


class Outage:
    """A gateway whose requests and status checks can fail separately, and a caller of it."""

    def __init__(self, world: GatewayWorld) -> None:
        self._world = world
        self.token = world.add_token("app", [""], [""])
        self.served = world.gateway(api=etcd_api(EtcdSettings()))
        self.caller = Http2(world, self.served)

        self.shows_leader = True
        self._times_out = False
        self.answers = asyncio.Event()
        self.answers.set()
        self.served.client.before = self._hold
        self.served.client.status = self._status

    async def _hold(self, operation: Any) -> None:
        if not getattr(operation, "stale", False):
            await self.answers.wait()
            if self._times_out:
                raise OutcomeUnknown("it timed out", "")

    async def _status(self) -> list[Any]:
        client = self.served.client
        return await AsyncClient.status(client) if self.shows_leader else []

    def cut(self) -> None:
        self.shows_leader = False
        self.answers.clear()

    def time_out(self) -> None:
        """Let the requests that wait now fail. Later ones wait again."""
        self._times_out = True
        self.answers.set()
        self.answers.clear()
        self.wait(0.01)
        self._times_out = False

    def heal(self) -> None:
        self.shows_leader = True
        self.answers.set()

    def wait(self, seconds: float) -> None:
        for _ in range(int(seconds * 100)):
            self._world.pause(0.01)

    def begin(self, name: str, body: bytes, *, is_strict: bool = True, ends: bool = True) -> int:
        headers = {"token": self.token, "hasleader": str(is_strict).lower()}
        return self.caller.begin(name, body, ends=ends, headers=headers)

    def renew(self, *, is_strict: bool = True, ends: bool = True) -> int:
        return self.begin("Lease/LeaseKeepAlive", RENEWAL, is_strict=is_strict, ends=ends)

    def log_in(self, *, is_strict: bool = True) -> int:
        request = framed(pb.AuthenticateRequest(name="app", password=self.token))
        return self.begin("Auth/Authenticate", request, is_strict=is_strict)

    def open_renewals(self, *, is_strict: bool = True) -> int:
        call = self.renew(is_strict=is_strict, ends=False)
        self.caller.until(lambda: self.caller.bodies[call])
        return call


@pytest.fixture
def outage(world: GatewayWorld) -> Outage:
    return Outage(world)


def test_renewals_and_logins_are_refused_until_the_leader_answers_again(outage: Outage) -> None:
    caller = outage.caller
    renewals = outage.open_renewals()

    outage.cut()
    outage.wait(NOTICED_S)
    assert caller.status(renewals) == TIMED_OUT
    assert caller.status(outage.renew()) == TIMED_OUT
    assert caller.status(outage.log_in()) == LOGIN_TIMED_OUT

    outage.heal()
    outage.wait(0.1)
    assert caller.status(outage.renew()) == caller.status(outage.log_in()) == OK


def test_a_login_is_refused_with_an_error_that_etcd_lacks(outage: Outage) -> None:
    """Go's client logs in for a new watch too, and cancels it after one of etcd's own errors."""
    outage.open_renewals()
    outage.cut()
    outage.wait(NOTICED_S)

    assert outage.caller.status(outage.log_in()) == LOGIN_TIMED_OUT


def test_renewals_are_still_refused_long_after_the_last_stream_has_ended(outage: Outage) -> None:
    renewals = outage.open_renewals()
    outage.cut()
    outage.wait(NOTICED_S)
    assert outage.caller.status(renewals) == TIMED_OUT

    outage.time_out()  # the read of the revision
    outage.time_out()  # the check for a busy leader
    outage.wait(NOTICED_S)
    later = outage.renew()
    outage.wait(0.1)

    outage.heal()
    assert outage.caller.status(later) == TIMED_OUT


def test_a_finished_renewal_does_not_keep_a_cut_from_ending_streams(outage: Outage) -> None:
    assert outage.caller.status(outage.renew()) == OK
    renewals = outage.open_renewals()

    outage.cut()
    outage.wait(NOTICED_S)

    assert outage.caller.status(renewals) == TIMED_OUT


@pytest.mark.parametrize(
    ("begin", "failure"), [(Outage.renew, TIMED_OUT), (Outage.log_in, LOGIN_TIMED_OUT)]
)
def test_a_call_ends_during_the_check_of_its_token(
    outage: Outage, begin: Any, failure: tuple[int, str]
) -> None:
    """No stream is open, so the call itself must make the gateway look for the leader."""
    outage.cut()
    call = begin(outage)
    outage.wait(NOTICED_S)

    assert outage.caller.status(call) == failure


def test_other_calls_wait_for_the_end_of_the_cut(world: GatewayWorld, outage: Outage) -> None:
    watches = Watches(world, outage.served, hasleader="true")
    watches.create(b"a")
    renewals = outage.open_renewals(is_strict=False)

    outage.cut()
    outage.wait(NOTICED_S)
    put = outage.begin("KV/Put", framed(pb.PutRequest(key=b"a")))
    calls = [renewals, put, outage.renew(is_strict=False), outage.log_in(is_strict=False)]
    outage.wait(1)

    outage.heal()
    outage.caller.send(renewals, RENEWAL)
    assert [outage.caller.status(call) for call in calls] == [OK] * 4
    assert watches.receive().events


@pytest.mark.parametrize("sign", ["late read", "no leader in the status"])
def test_one_sign_of_a_cut_ends_no_renewals(outage: Outage, sign: str) -> None:
    renewals = outage.open_renewals()
    outage.wait(NOTICED_S)

    if sign == "late read":
        outage.answers.clear()
    else:
        outage.shows_leader = False
    outage.wait(NOTICED_S)
    later = outage.renew()
    outage.wait(0.1)

    outage.heal()
    outage.caller.send(renewals, RENEWAL)
    assert outage.caller.status(renewals) == outage.caller.status(later) == OK
