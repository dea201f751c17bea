"""The check of a renewal is remembered, but only for a limited time."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from raftudp.client.keys.failures import LeaseForbidden
from raftudp.core.store.keys.commands import GrantLease, PutKey, Txn
from raftudp.gateways.etcd.context import lease_rights
from raftudp.gateways.etcd.context.lease_rights import REMEMBERED_S, LeaseRights
from tests.gateways.http.world import GatewayWorld, Served


class Renewals:
    """Checks against the store, with a clock that the test sets."""

    def __init__(self, world: GatewayWorld, served: Served) -> None:
        self._world = world
        self.now_s = 0.0
        self.space = Mock(wraps=served.gateway.keyspace)
        self._rights = LeaseRights(self.space)

    def attach(self, key: bytes, *leases: int) -> None:
        for lease in leases:
            self._world.store.write(GrantLease(lease, 3_600_000))
            self._world.store.write(Txn((), (PutKey(b"%b%d" % (key, lease), b"", lease),)))

    def are_allowed(self, *leases: int, prefix: bytes = b"own/") -> bool:
        try:
            self._world.run(self._rights.check(leases, (prefix,)))
        except LeaseForbidden:
            return False
        return True


@pytest.fixture
def renewals(world: GatewayWorld, served: Served, monkeypatch: pytest.MonkeyPatch) -> Renewals:
    made = Renewals(world, served)
    monkeypatch.setattr(lease_rights, "time", SimpleNamespace(monotonic=lambda: made.now_s))
    return made


def test_a_check_expires(renewals: Renewals) -> None:
    """Renewals do not extend it. Leases that were checked together are not all due together."""
    leases = range(1, 200, 24)
    renewals.attach(b"own/", *leases)
    assert renewals.are_allowed(*leases)
    renewals.attach(b"foreign/", *leases)
    for periods, allowed in ((0.99, {True}), (1.5, {True, False}), (2, {False})):
        renewals.now_s = periods * REMEMBERED_S
        assert set(map(renewals.are_allowed, leases)) == allowed


def test_a_check_holds_only_for_its_prefixes(renewals: Renewals) -> None:
    """A refusal is not remembered as a check."""
    renewals.attach(b"own/", 1)
    assert renewals.are_allowed(1)
    renewals.space.check_lease.assert_called_once_with(1, (b"own/",), is_urgent=True)
    assert not any(renewals.are_allowed(1, prefix=b"other/") for _ in range(2))


def test_an_absent_lease_is_not_remembered(renewals: Renewals) -> None:
    """Another caller may create it later."""
    assert renewals.are_allowed(1)
    renewals.attach(b"foreign/", 1)
    assert not renewals.are_allowed(1)


def test_each_of_many_leases_is_checked(
    renewals: Renewals, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The forbidden one may be anywhere in any batch."""
    monkeypatch.setattr(lease_rights, "CHECKS_MAXIMUM", 2)
    renewals.attach(b"foreign/", 5)
    assert not any(renewals.are_allowed(*range(first, first + 5)) for first in range(1, 6))


def test_the_oldest_check_makes_room(renewals: Renewals, monkeypatch: pytest.MonkeyPatch) -> None:
    """The others are still remembered."""
    monkeypatch.setattr(lease_rights, "REMEMBERED_MAXIMUM", 2)
    renewals.attach(b"own/", 1, 2, 3)
    assert all(map(renewals.are_allowed, (1, 2, 3)))
    renewals.attach(b"foreign/", 1, 2, 3)
    assert list(map(renewals.are_allowed, (1, 2, 3))) == [False, True, True]
