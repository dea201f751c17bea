"""What a caller needs for a call."""

import pytest

from raftudp.core.store.keys.commands import GrantLease, PutKey, Txn
from tests.gateways.etcd.client_certificates import with_certificates
from tests.gateways.etcd.logins import call, error_of_put
from tests.gateways.http.world import GatewayWorld, Served


def test_a_token_does_not_replace_a_required_certificate(world: GatewayWorld) -> None:
    """With `--client-cert-auth`."""
    token = world.add_token("app", write=[""])
    assert "needs a client certificate" in error_of_put(with_certificates(world), token)


@pytest.mark.parametrize(("write", "status"), [([], 403), (["b"], 403), (["a"], 200), ([""], 200)])
def test_a_lease_is_revoked_only_with_the_right_for_its_keys(
    world: GatewayWorld, served: Served, write: list[str], status: int
) -> None:
    """A refusal leaves the key."""
    world.store.write(GrantLease(7, 3_600_000))
    world.store.write(Txn((), (PutKey(b"a", b"1", 7),)))
    token = world.add_token("app", read=[""], write=write)
    assert call(served, "lease/revoke", {"ID": 7}, token).status == status
    assert world.store.value(b"a") == (None if status == 200 else b"1")
