"""A name that has lost its rights gets no others, and a login that has ended stays ended."""

from pathlib import Path
from typing import Any

import pytest

from raftudp.core.store.commands import Delete
from raftudp.core.store.keys.commands import DeletePrefix
from raftudp.errors import NoAnswer, StoreFull
from raftudp.gateways.etcd.etcd_settings import EtcdSettings
from raftudp.gateways.etcd.loading import etcd_api
from raftudp.gateways.shared import authentication
from raftudp.gateways.shared.access.tokens import ADMINISTRATOR, record_key
from raftudp.gateways.shared.access_housekeeping import FULL_PAUSE_S
from raftudp.gateways.shared.authentication import CallerNames
from raftudp.gateways.shared.responses import HttpError
from raftudp.limits import SYSTEM_PREFIX, USER_MARK_PREFIX
from tests.core.store.restoring import BEGIN, SWITCH, block
from tests.gateways.etcd.client_certificates import RUNNING, settle, with_certificates
from tests.gateways.etcd.logins import APP, INVALID, WRONG, basic, error_of_put, log_in
from tests.gateways.etcd.raw_http2 import serve
from tests.gateways.http.world import GatewayWorld, Served
from tests.in_memory_async_client import FaultyState, failing, no_fault

SILENT = failing(NoAnswer("no answer", "silent"), lambda _: True)
ALL = (b"",)
REFUSED = None


@pytest.fixture(autouse=True)
def count_requests_and_cache_none(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(authentication, "RECORD_AGE_US_MAXIMUM", 0)
    result_of = FaultyState.result_of

    async def counted(*arguments: Any) -> Any:
        RUNNING.append(None)
        try:
            return await result_of(*arguments)
        finally:
            RUNNING.pop()

    monkeypatch.setattr(FaultyState, "result_of", counted)


def writable(world: GatewayWorld, served: Served, name: str) -> tuple[bytes, ...] | None:
    """The prefixes of a certificate, at a gateway where unknown names get all rights."""
    try:
        found = world.run(
            served.gateway.authenticator.identify_by_name(CallerNames(name, ADMINISTRATOR))
        )
    except HttpError as error:
        if error.status != 401:
            raise
        return REFUSED
    return tuple(found.rights.write.prefixes)


def rewrite(path: Path, text: str, *gateways: Served) -> None:
    path.write_text(text)
    for each in gateways:
        each.gateway.reload()


def browser(http: Served, headers: dict[str, str] | None = None) -> dict[str, Any]:
    cookie = http("POST /v1/session", {}, headers).headers["set-cookie"].partition(";")[0]
    return {"Authorization": None, "Cookie": cookie}


def test_a_certificate_whose_token_is_gone_is_refused(world: GatewayWorld) -> None:
    """Only the record is written and deleted, as version 0.6.0 does it. A new token works."""
    world.add_token("unused", write=["a"])
    first = with_certificates(world)
    world.add_token("app", write=["a"])
    assert writable(world, first, "app") == (b"a",)
    for name in ("unused", "app"):
        world.store.write(Delete(record_key(name)))
    for served in (first, with_certificates(world)):
        found = [writable(world, served, name) for name in ("unused", "app", "other", "")]
        assert found == [REFUSED, REFUSED, ALL, ALL]
    world.add_token("app", write=["b"])
    assert writable(world, first, "app") == (b"b",)


def test_a_certificate_whose_user_is_gone_is_refused(world: GatewayWorld, users: Path) -> None:
    """Also after a start without the file. A gateway that has not got the file yet goes on."""
    earlier = with_certificates(world)
    users.write_text('[users."some one"]\nwrite = ["a"]')
    served = with_certificates(world, ADMINISTRATOR, users_file=users)
    assert writable(world, earlier, "some one") == ALL
    rewrite(users, "", served)
    assert writable(world, served, "some one") == (b"a",)
    rewrite(users, "[users]", served)
    for each in (served, with_certificates(world)):
        assert [writable(world, each, name) for name in ("some one", "other")] == [REFUSED, ALL]


def test_the_users_of_a_gateway_limit_no_certificate(world: GatewayWorld, users: Path) -> None:
    """It has a file of its own, and takes no certificates."""
    browser(world.gateway(users_file=users), basic("app:hunter2"))
    settle(world)
    assert writable(world, with_certificates(world), "app") == ALL


def test_a_certificate_does_not_get_the_token_that_its_user_hid(
    world: GatewayWorld, users: Path
) -> None:
    """That token may allow more. A new one applies."""
    world.add_token("app", write=[""])
    served = with_certificates(world, users_file=users)
    rewrite(users, "[users]", served)
    for each in (served, with_certificates(world, users_file=users)):
        assert writable(world, each, "app") is REFUSED
    world.add_token("app", write=["b"])
    assert writable(world, served, "app") == (b"b",)


def test_the_password_of_a_removed_user_is_wrong(world: GatewayWorld, users: Path) -> None:
    """After `authentication is not enabled`, its program would go on with all rights."""
    served = world.gateway(api=etcd_api(EtcdSettings(ADMINISTRATOR)), users_file=users)
    rewrite(users, "[users]", served)
    assert log_in(served) == WRONG


def test_a_password_that_a_user_has_lost_is_wrong(world: GatewayWorld, users: Path) -> None:
    """Its program may go on without it only if it never counted, or the rights stay the same."""

    def start(anonymous: str) -> Served:
        return world.gateway(api=etcd_api(EtcdSettings(anonymous)), users_file=users)

    without = '[users.app]\nread = ["a"]'
    users.write_text(without)
    served = start(ADMINISTRATOR)
    assert "not enabled" in log_in(served)
    rewrite(users, APP, served)
    rewrite(users, without, served)
    assert log_in(served) == WRONG
    settle(world)
    assert log_in(start(ADMINISTRATOR)) == WRONG
    assert "not enabled" in log_in(start("app"))


def test_a_gateway_warns_if_certificates_get_all_rights(world: GatewayWorld, users: Path) -> None:
    """With a users file, they don't."""
    with_certificates(world, users_file=users)
    assert not world.lines("certificates_have_all_rights")
    with_certificates(world)
    (line,) = world.lines("certificates_have_all_rights")
    assert line["level"] == "warning" and "--users-file" in line["message"]


@pytest.mark.parametrize("between", ["[users]", APP.replace("password_file", "password")])
def test_a_login_does_not_return_with_its_password(
    world: GatewayWorld, users: Path, between: str
) -> None:
    """At no gateway, and neither does a cookie. A new login works at all."""
    gateways = [serve(world, users_file=users) for _ in range(2)]
    http = world.gateway(users_file=users)
    for _ in range(2):
        login = log_in(gateways[0])
        cookie = browser(http, basic("app:hunter2"))
        assert {error_of_put(each, login) for each in gateways} == {None}
        rewrite(users, between, *gateways, http)
        rewrite(users, APP, *gateways, http)
        settle(world)
        gateways.append(serve(world, users_file=users))
        assert {error_of_put(each, login) for each in gateways} == {INVALID}
        assert http("GET /v1/session", b"", cookie).status == 401


def test_a_user_that_was_removed_while_no_gateway_ran(world: GatewayWorld, users: Path) -> None:
    """The next gateway ends its login. A gateway with another file does not."""
    first = serve(world, users_file=users)
    login = log_in(first)
    for start, error in ((GatewayWorld.gateway, None), (serve, INVALID)):
        settle(world)
        world.run(first.stop())
        users.write_text("[users]")
        without = start(world, users_file=users)
        settle(world)
        world.run(without.stop())
        users.write_text(APP)
        first = serve(world, users_file=users)
        assert error_of_put(first, login) == error


def test_a_late_gateway_does_not_end_the_logins_of_a_new_password(
    world: GatewayWorld, users: Path
) -> None:
    """Gateways get a changed file at different times."""
    copy = users.with_name("copy")
    changed = APP.replace("password_file", "password")
    copy.write_text(APP)
    early = serve(world, users_file=users)
    late = serve(world, users_file=copy)
    log_in(late)
    rewrite(users, changed, early)
    login = log_in(early, password="password")
    settle(world)
    rewrite(copy, changed, late)
    settle(world)
    assert error_of_put(early, login) is error_of_put(late, login) is None


def test_logins_begin_and_end_without_a_cluster(world: GatewayWorld, users: Path) -> None:
    """The cluster learns of it later."""
    served = serve(world, users_file=users)
    served.client.before = SILENT
    old = log_in(served)
    rewrite(users, "[users]", served)
    rewrite(users, APP, served)
    new = log_in(served)
    assert error_of_put(served, old) == INVALID
    served.client.before = no_fault
    settle(world)
    later = serve(world, users_file=users)
    assert (error_of_put(later, old), error_of_put(later, new)) == (INVALID, None)


def test_running_gateways_write_back_what_the_cluster_has_lost(
    world: GatewayWorld, users: Path
) -> None:
    """As after a recovery or a total loss."""
    world.add_token("limited", write=["a"])
    gateways = with_certificates(world), serve(world, users_file=users)
    login = log_in(gateways[1])
    rewrite(users, "[users]", *gateways)
    settle(world)
    world.store.write(DeletePrefix(SYSTEM_PREFIX))
    world.store.recover()
    for each in gateways:
        each.gateway.cluster = world.store.identity
    settle(world)
    rewrite(users, APP)
    assert writable(world, with_certificates(world), "limited") is REFUSED
    assert error_of_put(serve(world, users_file=users), login) == INVALID


def test_a_sign_out_ends_the_copies_of_a_cookie(world: GatewayWorld) -> None:
    """At all gateways, and with its watches. Other browsers stay signed in."""
    first = world.gateway()
    second = world.gateway()
    cookie = browser(first)
    other = browser(first)
    watch = second.begin("GET /v1/watch?prefix=a", b"", cookie)
    watch.until(lambda: watch.answers)
    assert first("DELETE /v1/session", b"", cookie).status == 200
    assert first("GET /v1/session", b"", cookie).status == 401
    again = browser(second)
    watch.until(lambda: world.skip(0.01) or watch.answers[0].is_complete)
    for http in (first, second, world.gateway()):
        found = [http("GET /v1/session", b"", each).status for each in (cookie, other, again)]
        assert found == [401, 200, 200]


def test_a_sign_out_without_a_cluster(world: GatewayWorld) -> None:
    """It holds at this gateway at once, and at the others later."""
    http = world.gateway()
    http.client.before = SILENT
    cookie = browser(http)
    assert http("DELETE /v1/session", b"", cookie).status == 200
    assert http("GET /v1/session", b"", cookie).status == 401
    http.client.before = no_fault
    settle(world)
    assert world.gateway()("GET /v1/session", b"", cookie).status == 401


def test_a_sign_out_whose_token_cannot_be_checked(world: GatewayWorld) -> None:
    """The browser loses its cookie. Only a gateway that has read the token can end the session."""
    http = world.gateway()
    token = world.add_token("app", read=[""])
    cookie = browser(http, {"Authorization": f"Bearer {token}"})
    for each, status in ((world.gateway(), 200), (http, 401)):
        each.client.before = SILENT
        answer = each("DELETE /v1/session", b"", cookie)
        assert answer.status == 200 and "Max-Age=0" in answer.headers["set-cookie"]
        assert (b"warning" in answer.body) == (each is not http)
        each.client.before = no_fault
        assert each("GET /v1/session", b"", cookie).status == status


def test_a_certificate_is_refused_if_a_restore_brings_the_mark_of_its_user(
    world: GatewayWorld,
) -> None:
    served = with_certificates(world)
    assert writable(world, served, "app") == ALL
    for command in (BEGIN, block(0, USER_MARK_PREFIX + b"name/app"), SWITCH):
        world.store.write(command)
    settle(world)
    assert writable(world, served, "app") is REFUSED


def test_a_full_store_is_logged_and_the_marks_are_saved_later(
    world: GatewayWorld, users: Path
) -> None:
    served = with_certificates(world, users_file=users)
    served.client.before = failing(StoreFull("full"), lambda one: "name/new" in str(one))
    rewrite(users, '[users.new]\nwrite = ["a"]', served)
    settle(world)
    assert world.lines("access_not_saved")
    served.client.before = no_fault
    world.skip(FULL_PAUSE_S)
    settle(world)
    assert writable(world, with_certificates(world), "new") is REFUSED
