"""Both gateways log which key was denied, which token was refused, and who uses an old token.

Their metrics tell when a token in use expires.
"""

from base64 import b64encode
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from prometheus_client.parser import text_string_to_metric_families

from raftudp.core.store.commands import Delete, Put
from raftudp.formats.encoding.stored_tokens import TokenHash
from raftudp.gateways.etcd.protocol.messages import pb
from raftudp.gateways.shared.access.management import rights_from
from raftudp.gateways.shared.access.tokens import (
    TokenRecord,
    encode_record,
    hash_of,
    new_token,
    record_key,
)
from raftudp.gateways.shared.access_log import OLD_TOKEN_ADDRESSES_MAXIMUM, AccessLog
from raftudp.gateways.shared.used_tokens import IN_USE_US
from raftudp.limits import KEY_BYTES_MAXIMUM, TOKEN_MARK_PREFIX
from raftudp.server.runtime.log.telemetry import LINES_PER_SECOND
from raftudp.version import __version__
from tests.gateways.etcd.logins import call, log_in
from tests.gateways.etcd.raw_http2 import RawClient, grpc_fields, message, serve
from tests.gateways.etcd.watch_stream import Watches
from tests.gateways.http.world import ADMINISTRATOR_TOKEN, GatewayWorld, Served


class Door:
    """One of the three ways to read a key."""

    def __init__(self, world: GatewayWorld, kind: str) -> None:
        self._world = world
        self._kind = kind
        self.served = world.gateway() if kind == "http" else serve(world)

    def read(self, token: str, key: str = "a") -> None:
        if self._kind == "http":
            self.served(f"GET /v1/keys/{key}", token=token)
        elif self._kind == "json":
            call(self.served, "kv/range", {"key": b64encode(key.encode()).decode()}, token)
        else:
            request = message(pb.RangeRequest(key=key.encode()))
            RawClient(self._world, self.served).call(grpc_fields(changes={"token": token}), request)


@pytest.fixture(params=["http", "json", "grpc"])
def door(world: GatewayWorld, request: pytest.FixtureRequest) -> Door:
    return Door(world, request.param)


def store(world: GatewayWorld, *tokens: str, expires_s: int | None = None) -> None:
    """Store the tokens of `app`, as `raftudp access` does."""
    hashes = tuple(TokenHash(hash_of(token), expires_s) for token in tokens)
    record = TokenRecord("app", rights_from(["a"], [], []), hashes)
    world.store.write(Put(record_key("app"), encode_record(record)))
    world.store.write(Put(TOKEN_MARK_PREFIX + b"app", b""))
    world.skip(1)


def found(world: GatewayWorld, event: str, *names: str) -> list[tuple[Any, ...]]:
    return [tuple(line.get(name) for name in names) for line in world.lines(event)]


def claims(world: GatewayWorld) -> list[tuple[Any, ...]]:
    return found(world, "http_refused", "token_name", "claimed_name", "reason")


def test_a_denied_key_is_named(world: GatewayWorld, door: Door) -> None:
    door.read(world.add_token("app", ["a"]), "pay")

    assert found(world, "http_refused", "token_name", "right", "key") == [("app", "read", "pay")]


def test_a_denied_range_is_named(world: GatewayWorld, served: Served) -> None:
    token = world.add_token("app", ["a"], ["a"])
    call(served, "kv/deleterange", {"key": "YQ==", "range_end": "eg=="}, token)

    assert found(world, "http_refused", "right", "key", "range_end") == [("write", "a", "z")]


def test_a_denied_watch_is_logged(world: GatewayWorld, served: Served) -> None:
    """Its key is cut, because the rights are checked before the length."""
    stream = Watches(world, served, token=world.add_token("app", ["a"]))
    assert stream.ask(create_request={"key": b"p" * 2 * KEY_BYTES_MAXIMUM}).canceled

    assert found(world, "http_refused", "route", "token_name", "key") == [
        ("/etcdserverpb.Watch/Watch", "app", "p" * (KEY_BYTES_MAXIMUM + 1))
    ]


def test_a_refused_token_is_named_only_if_the_name_was_given(
    world: GatewayWorld, door: Door
) -> None:
    token = new_token("app")
    store(world, token, expires_s=1)
    door.read(token)
    store(world, new_token("app"))
    door.read(token)
    world.store.write(Delete(record_key("app")))
    world.skip(1)
    for text in (token, new_token("invented"), new_token("administrator"), "invented"):
        door.read(text)

    named = [(None, "app", reason) for reason in ("expired", "mismatch", "removed")]
    assert claims(world) == named + [(None, None, None)] * 3
    for hidden in ("invented", token[-16:], hash_of(token).hex()[:16]):
        assert hidden not in world.log_file.read_text()


def test_a_login_with_a_removed_token_or_user_is_named(world: GatewayWorld, users: Path) -> None:
    served = serve(world, users_file=users)
    login = log_in(served)
    users.write_text("[users]")
    served.gateway.reload()
    world.store.write(Put(TOKEN_MARK_PREFIX + b"job", b""))

    log_in(served, "job", new_token("job"))
    log_in(served)
    call(served, "kv/range", {"key": "YQ=="}, login)
    log_in(served, "invented", new_token("invented"))

    named = [(None, name, "removed") for name in ("job", "app", "app")]
    assert claims(world) == [*named, (None, None, None)]


def test_requests_without_a_token_hide_no_other_refusal(world: GatewayWorld) -> None:
    door = Door(world, "http")
    token = world.add_token("app", ["a"])
    count = 3 * LINES_PER_SECOND
    for _ in range(count):
        door.read("wrong")
    door.read(token, "pay")
    assert found(world, "http_refused", "key")[-1] == ("pay",)

    world.skip(1)
    door.read("wrong")

    lines = [line for line in world.lines("http_refused") if line["status"] == 401]
    assert sum(1 + line.get("suppressed_before", 0) for line in lines) == count + 1 > len(lines)


def test_a_read_with_the_old_token_is_logged_each_minute(world: GatewayWorld, door: Door) -> None:
    old = new_token("app")
    new = new_token("app")
    store(world, old)
    door.read(old)
    store(world, old, new)
    door.read(new)
    assert not world.lines("old_token_used")

    for _ in range(2):
        door.read(old)
        door.read(old)
        world.pause(61)

    assert found(world, "old_token_used", "token_name", "address") == [("app", "127.0.0.1")] * 2


def test_the_old_token_of_the_administrator_is_logged(world: GatewayWorld, door: Door) -> None:
    gateway = door.served.gateway
    gateway.settings.token_file.write_text(f"{ADMINISTRATOR_TOKEN}\n{'b' * 16}\n")
    gateway.reload()

    door.read("b" * 16)
    assert not world.lines("old_token_used")
    door.read(ADMINISTRATOR_TOKEN)
    assert found(world, "old_token_used", "token_name") == [("administrator",)]


@pytest.mark.parametrize("api", ["http", "etcd"])
def test_an_idle_watch_from_before_the_rotation_is_logged(world: GatewayWorld, api: str) -> None:
    old = new_token("app")
    store(world, old)
    if api == "http":
        watch = world.gateway().begin("GET /v1/watch?prefix=a", token=old)
        watch.until(lambda: watch.answers)
        assert watch.answers[0].status == 200
    else:
        Watches(world, serve(world), token=old).create(b"a")

    store(world, old, new_token("app"))
    world.until(lambda: world.lines("old_token_used"))

    assert found(world, "old_token_used", "token_name")[0] == ("app",)
    assert world.lines("old_token_used")[0]["address"]


def test_many_addresses_do_not_hide_another_old_token() -> None:
    log = Mock()
    access_log = AccessLog(log)
    for number in range(OLD_TOKEN_ADDRESSES_MAXIMUM):
        access_log.note_use(Mock(is_old=True), str(number))

    other = Mock(is_old=True)
    access_log.note_use(other, "last")

    fields = log.warning.call_args.kwargs
    assert (fields["token_name"], fields["address"]) == (other.name, None)


def metrics(door: Door) -> str:
    return door.served("GET /metrics").body.decode()


def expiry(door: Door) -> float | None:
    for family in text_string_to_metric_families(metrics(door)):
        if family.name == "raftudp_http_token_expiry_timestamp_seconds":
            (sample,) = family.samples
            assert not sample.labels
            return sample.value
    return None


@pytest.mark.parametrize("expires_s", [1_000, 2**33], ids=["expired", "valid"])
def test_a_token_counts_while_it_is_sent(world: GatewayWorld, door: Door, expires_s: int) -> None:
    token = new_token("app")
    store(world, token, expires_s=expires_s)
    door.read(new_token("app"))
    assert expiry(door) is None

    door.read(token)
    assert expiry(door) == expires_s

    successor = new_token("app")
    store(world, successor, expires_s=expires_s + 86_400)
    door.read(successor)
    assert expiry(door) == expires_s

    world.pause(IN_USE_US / 1e6)
    door.read(successor)
    assert expiry(door) == expires_s + 86_400


def test_a_token_without_an_expiry_does_not_count(world: GatewayWorld, door: Door) -> None:
    token = new_token("app")
    store(world, token)
    door.read(token)

    assert expiry(door) is None


def test_a_gateway_reports_its_version(door: Door) -> None:
    assert f'raftudp_http_build_info{{version="{__version__}"}} 1.0' in metrics(door)
