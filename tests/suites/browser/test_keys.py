"""Keys, locks and rights on the live page."""

import json
import re
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, urlsplit

import pytest
from playwright.sync_api import Page, Route, expect

from raftudp import Client, LocalCluster
from raftudp.gateways.http.local_gateway import LocalGateway
from raftudp.gateways.shared.access.token_file import create_token_file
from raftudp.operations.local.local_cluster import processes_of
from tests.suites.browser.live_page import (
    RAFTUDP,
    confirm,
    gateway_with_buttons,
    press,
    running,
    sign_in,
)
from tests.suites.browser.screens import MARKUP, check_screens
from tests.suites.integration.http_gateway.callers import cluster_options
from tests.suites.integration.replicas import free_ports

pytestmark = pytest.mark.timeout(300)


@pytest.fixture(scope="module")
def client(local: LocalCluster) -> Client:
    return local.client(timeout=60)


@pytest.fixture(scope="module")
def gateway(local: LocalCluster) -> Iterator[LocalGateway]:
    with gateway_with_buttons(local) as started:
        yield started


def open_folder(page: Page, gateway: LocalGateway, folder: str) -> None:
    page.goto(gateway.sign_in_url())
    page.get_by_role("link", name="Keys and locks").click()
    press(page, folder)
    expect(page.locator("#path")).to_contain_text(folder)
    expect(page.locator("#keys:not(.outdated)")).to_be_visible()


def discard(page: Page) -> None:
    press(page, "Discard")
    confirm(page)


def access(cluster: LocalCluster, *words: str) -> str:
    options = ("--servers", ",".join(cluster.addresses.values()), "--key-file", cluster.key_file)
    return subprocess.check_output([*RAFTUDP, "access", *words, *options], text=True).strip()


def test_browse_search_and_watch(page: Page, gateway: LocalGateway, client: Client) -> None:
    """Folders and searches reach beyond one page, and changes appear by themselves."""
    for start in range(0, 450, 50):
        client.transact(put={f"shop/orders/{n:03}": f"order {n}" for n in range(start, start + 50)})
    client.transact(put={"shop/title": "Café", "shop/sale/ends": "Friday", "shop/logo": b"\xff\0"})
    open_folder(page, gateway, "shop/")
    names = page.locator("#keys button")
    expect(names).to_have_text(["logo", "orders/", "sale/", "title"])
    client.put("shop/currency", "EUR")
    client.delete("shop/sale/ends")
    expect(names).to_have_text(["currency", "logo", "orders/", "title"])
    expect(page.locator("#changes li")).to_contain_text(["sale/ends deleted", "currency = EUR"])
    with client.lock("nightly-report", owner="worker-2", ttl=120) as held:
        expect(page.locator("#locks td")).to_have_text(
            ["nightly-report", "worker-2", str(held.token)]
        )
        check_screens(page, "keys")
    expect(page.locator("#locks-state")).to_have_text("No lock is held.")
    page.fill("#search", "ORDER 449")
    expect(names).to_have_text(["orders/449"])
    page.fill("#search", "")
    press(page, "orders/")
    expect(names).to_have_count(200)
    press(page, "More")
    expect(names).to_have_count(400)


def test_the_focus_stays_in_the_keys(page: Page, gateway: LocalGateway, client: Client) -> None:
    """A folder and "More" both disappear when they are pressed."""
    for start in range(0, 250, 50):
        client.transact(put={f"many/{n:03}": "1" for n in range(start, start + 50)})
    open_folder(page, gateway, "many/")
    assert page.evaluate("document.activeElement.matches('#path :last-child')")

    page.press("#more", "Enter")
    expect(page.locator("#keys button")).to_have_count(250)
    assert page.locator(":focus").all_inner_texts() == ["200"]


def test_a_double_click_opens_only_the_folder(
    page: Page, gateway: LocalGateway, client: Client
) -> None:
    """The folder's first key is under the mouse at the second click."""
    client.put("twice/inner/a", "1")
    open_folder(page, gateway, "twice/")
    press(page, "inner/")
    expect(page.locator("#keys:not(.outdated) button")).to_have_text(["a"])
    page.evaluate("livePage.editor.open = (key) => { window.opened = key; }; null")

    page.mouse.down(click_count=2)
    page.mouse.up(click_count=2)
    assert page.evaluate("window.opened") is None

    page.mouse.down()
    page.mouse.up()
    assert page.evaluate("window.opened") == "twice/inner/a"


def test_a_change_is_deliberate(page: Page, gateway: LocalGateway, client: Client) -> None:
    """It needs the switch, overwrites no other change, and keeps bytes and line ends."""
    key = b"edit/\xff?"
    value = page.locator("#editor-value")
    client.put(key, "old")
    open_folder(page, gateway, "edit/")
    press(page, r"\xff?")
    value.fill("mine")
    assert "Allow changes" not in page.inner_text("#editor")
    for label in ("Save", "Delete"):
        press(page, label)
        expect(page.locator("#question-title")).to_have_text("Allow changes?")
        press(page, "Cancel")
    assert client.get(key).value == b"old"

    client.put(key, "\ufeffa\r\nb")
    press(page, "Save")
    confirm(page)
    expect(page.locator("#editor-error")).to_contain_text("Someone else has changed this key")
    discard(page)
    press(page, r"\xff?")
    expect(value).to_have_value("\ufeffa\nb")
    value.fill("\ufeffa\né")
    press(page, "Save")
    expect(value).to_be_hidden()
    assert client.get(key).value.decode() == "\ufeffa\r\né"
    press(page, r"\xff?")
    press(page, "Delete")
    confirm(page)
    press(page, "New key")
    page.fill("#editor-key", "edit/..")
    value.fill("new")
    press(page, "Save")
    expect(page.locator("#keys button")).to_have_text([".."])
    assert [item[:2] for item in client.list("edit/")] == [(b"edit/..", b"new")]


def test_a_conflict_is_settled_in_the_editor(
    page: Page, gateway: LocalGateway, client: Client
) -> None:
    """Save keeps the focus. It replaces only a value that was shown, and asks first."""
    client.put("conflict/a", "old")
    open_folder(page, gateway, "conflict/")
    press(page, "Allow changes")
    press(page, "a")
    page.fill("#editor-value", "mine")
    page.focus("#editor-save")

    client.put("conflict/a", "first")
    page.keyboard.press("Enter")
    expect(page.get_by_label("Present value")).to_have_value("first")
    assert page.evaluate("document.activeElement.id") == "editor-save"

    page.keyboard.press("Enter")
    expect(page.locator("#question-title")).to_have_text("Replace the other change?")
    client.put("conflict/a", "second")
    confirm(page)
    expect(page.get_by_label("Present value")).to_have_value("second")
    assert client.get("conflict/a").value == b"second"

    press(page, "Save")
    confirm(page)
    expect(page.locator("#editor")).to_be_hidden()
    assert client.get("conflict/a").value == b"mine"


def test_closing_the_editor_keeps_the_text(
    page: Page, gateway: LocalGateway, client: Client
) -> None:
    """Only a confirmed question discards it. An unchanged key leaves nothing behind."""
    value = page.locator("#editor-value")
    draft = page.locator("#draft")
    client.transact(put={"draft/a": "old", "draft/b": "other"})
    open_folder(page, gateway, "draft/")
    press(page, "Allow changes")
    press(page, "a")
    value.fill("mine")

    for close, reopen in (
        (lambda: press(page, "Close"), "Continue editing"),
        (lambda: page.keyboard.press("Escape"), "a"),
        (lambda: page.evaluate("$('editor').requestClose()"), "a"),  # a phone's back gesture
    ):
        close()
        expect(value).to_be_hidden()
        press(page, reopen)
        expect(value).to_be_visible()
        assert value.input_value() == "mine"

    press(page, "Close")
    check_screens(page, "draft")
    for label in ("New key", "b"):
        press(page, label)
        expect(page.locator("#question-text")).to_have_text("Your text for draft/a is not saved.")
        press(page, "Cancel")
        assert value.input_value() == "mine"

    press(page, "b")
    confirm(page)
    expect(value).to_have_value("other")
    press(page, "Close")
    press(page, "a")
    expect(value).to_have_value("old")
    assert draft.is_hidden()


def test_the_focus_outlives_a_draft_and_a_key(
    page: Page, gateway: LocalGateway, client: Client
) -> None:
    """The button that opened the editor disappears with either. So does the notice about it."""
    client.transact(put={"gone/a": "old", "gone/b": "old"})
    open_folder(page, gateway, "gone/")
    press(page, "Allow changes")
    press(page, "a")
    page.fill("#editor-value", "mine")
    press(page, "Close")
    expect(page.locator("#notice")).to_contain_text("Your text is kept")

    press(page, "Continue editing")
    assert page.locator("#notice").is_hidden()
    discard(page)
    expect(page.locator("#draft")).to_be_hidden()
    assert page.evaluate("document.activeElement.id") == "keys-link"

    press(page, "a")
    press(page, "Close")
    assert page.evaluate("document.activeElement.textContent") == "a"
    client.delete("gone/a")
    expect(page.locator("#keys button")).to_have_text(["b"])
    assert page.evaluate("document.activeElement.textContent") == "gone/"


def test_a_failed_save_sends_nobody_behind_the_editor(
    page: Page, gateway: LocalGateway, client: Client
) -> None:
    """If the editor was closed meanwhile, a notice has the error, and the text is still kept."""
    refusal = {"error": "`why` knows no leader. What to do: start ss-0"}
    client.put("failed/a", "old")
    open_folder(page, gateway, "failed/")
    press(page, "Allow changes")
    press(page, "a")
    page.fill("#editor-value", "mine")

    press_and_hold_answer(page, "Save").pop().fulfill(status=503, json=refusal)
    expect(page.locator("#editor-error")).to_have_text(
        "why knows no leader. To see what to do, close this editor. It keeps your text."
    )

    held = press_and_hold_answer(page, "Save")
    press(page, "Close")
    expect(page.locator("#draft")).to_be_visible()
    held.pop().fulfill(status=503, json=refusal)
    expect(page.locator("#notice")).to_contain_text("failed/a: why knows no leader. See “What")

    press(page, "Continue editing")
    press(page, "Save")
    expect(page.locator("#keys td").nth(1)).to_have_text("mine")
    assert page.locator("#draft").is_hidden()


def test_a_time_to_live_is_kept(page: Page, gateway: LocalGateway, client: Client) -> None:
    """Enter does not save an unchanged key. A changed one ends when it would have ended."""
    revision = client.put("lease/a", "old", ttl=36_000).revision
    open_folder(page, gateway, "lease/")
    press(page, "Allow changes")
    press(page, "a")
    expect(page.locator("#editor-hint")).to_contain_text("Time to live: 10 hours left")
    page.keyboard.press("Enter")
    expect(page.locator("#editor-save")).to_be_disabled()
    assert client.get("lease/a").revision == revision
    before_s = client.lifetime("lease/a")
    page.fill("#editor-value", "new")
    press(page, "Save")
    expect(page.locator("#editor")).to_be_hidden()
    assert client.get("lease/a").value == b"new"
    assert client.lifetime("lease/a") == pytest.approx(before_s, rel=0.02)


def press_and_hold_answer(page: Page, label: str) -> list[Route]:
    """Press a button, and hold its request for a time to live. The list gets that request."""
    held: list[Route] = []

    def hold(route: Route) -> None:
        held.append(route)

    page.route("**/page/time-to-live*", hold, times=1)
    with page.expect_request("**/page/time-to-live*"):
        press(page, label)
    return held


def test_a_slow_save_keeps_to_its_editor(page: Page, gateway: LocalGateway, client: Client) -> None:
    """It has the condition of its own editor, and its answer leaves the next editor open."""
    value = page.locator("#editor-value")

    def save_slowly_and_reopen(name: str) -> None:
        held = press_and_hold_answer(page, "Save")
        discard(page)
        press(page, name)
        value.fill("next")
        held.pop().continue_()

    client.transact(put={"slow/a": "old", "slow/b": "old"})
    open_folder(page, gateway, "slow/")
    press(page, "Allow changes")
    press(page, "a")
    value.fill("discarded")
    client.put("slow/a", "theirs")
    save_slowly_and_reopen("a")
    expect(page.locator("#notice, #editor-error").filter(visible=True)).to_have_count(1)
    assert client.get("slow/a").value == b"theirs"
    expect(page.locator("#notice")).to_contain_text("slow/a: Someone else has changed")

    save_slowly_and_reopen("b")
    expect(page.locator("#notice")).to_contain_text("slow/a is saved")
    expect(value).to_be_visible()
    press(page, "Save")
    expect(value).to_be_hidden()
    assert [item.value for item in client.list("slow/")] == [b"next", b"next"]


def test_slow_requests_say_that_they_wait(
    page: Page, gateway: LocalGateway, client: Client
) -> None:
    client.put("waiting/a", "old")
    open_folder(page, gateway, "waiting/")
    press(page, "Allow changes")
    held = press_and_hold_answer(page, "a")
    expect(page.locator("#notice")).to_contain_text("The read waits for a majority.")
    held.pop().continue_()
    page.fill("#editor-value", "new")
    assert page.locator("#notice").is_hidden()
    assert "waits" not in page.inner_text("#editor")

    held = press_and_hold_answer(page, "Save")
    assert "The change waits for a majority." in page.inner_text("#editor")
    held.pop().abort()
    expect(page.locator("#editor-error")).to_contain_text("does not answer")
    assert "waits" not in page.inner_text("#editor")


def test_a_slow_read_leaves_an_editor_alone(
    page: Page, gateway: LocalGateway, client: Client
) -> None:
    client.put("late/a", "old")
    open_folder(page, gateway, "late/")
    press(page, "Allow changes")
    held = press_and_hold_answer(page, "a")
    press(page, "New key")
    page.fill("#editor-key", "late/b")
    page.fill("#editor-value", "new")
    with page.expect_request_finished(lambda request: "time-to-live" in request.url):
        held.pop().continue_()

    expect(page.locator("#editor-value")).to_have_value("new")
    press(page, "Save")
    expect(page.locator("#keys button")).to_have_text(["a", "b"])


def test_a_missing_right_is_named(
    page: Page, local: LocalCluster, gateway: LocalGateway, client: Client
) -> None:
    client.put("theirs", "1")
    token = access(local, "add", "partial", "--read", "theirs", "--write", "mine/")
    sign_in(page, gateway.url, token)
    press(page, "Allow changes")
    press(page, "theirs")
    expect(page.locator("#editor")).to_be_visible()
    assert "the right 'write'" in page.inner_text("#editor-hint")
    press(page, "Close")
    for key, right in (("other", "write"), ("mine/a", "read")):
        press(page, "New key")
        page.fill("#editor-key", key)
        press(page, "Save")
        expect(page.locator("#editor-error")).to_contain_text(f"the right '{right}'")
        discard(page)


def test_hidden_locks_and_keys_are_not_denied_to_exist(
    page: Page, local: LocalCluster, gateway: LocalGateway, client: Client
) -> None:
    client.put("narrow/a", "1")
    with client.lock("hidden", ttl=120):
        sign_in(page, gateway.url, access(local, "add", "narrow", "--read", "narrow/"))
        expect(page.locator("#locks-state")).to_contain_text("is held")
        assert page.inner_text("#locks-state") == "No lock that you may see is held."

    expect(page.locator("#keys button")).to_have_text(["narrow/"])
    page.goto(f"{gateway.url}/#keys/forbidden/")
    expect(page.locator("#keys-state")).to_contain_text("the right 'read'")
    expect(page.locator("#keys button")).to_have_count(0)


def lose_the_answer(page: Page, label: str) -> None:
    """Press a button of the editor. Its request is executed, but the page gets no answer."""

    def lose(route: Route) -> None:
        route.fetch()
        route.abort()

    page.route(re.compile(r"/v1/keys\?key="), lose, times=1)
    press(page, label)
    if label == "Delete":
        confirm(page)
    expect(page.locator("#editor-error")).to_contain_text("may or may not")


def test_a_lost_answer_is_no_conflict(page: Page, gateway: LocalGateway, client: Client) -> None:
    error = page.locator("#editor-error")
    notice = page.locator("#notice")
    client.put("lost/a", "old")
    open_folder(page, gateway, "lost/")
    press(page, "Allow changes")
    press(page, "a")
    page.fill("#editor-value", "né\nw")
    lose_the_answer(page, "Save")
    press(page, "Save")
    expect(notice).to_contain_text("lost/a already has this text")

    press(page, "New key")
    page.fill("#editor-key", "lost/b")
    page.fill("#editor-value", "first")
    lose_the_answer(page, "Save")
    page.fill("#editor-value", "second")
    press(page, "Save")
    expect(error).to_contain_text("Your earlier save was made")
    press(page, "Save")
    expect(notice).to_contain_text("lost/b is saved")
    assert client.get("lost/b").value == b"second"

    press(page, "a")
    lose_the_answer(page, "Delete")
    press(page, "Delete")
    confirm(page)
    expect(notice).to_contain_text("lost/a is already deleted")


@pytest.mark.parametrize("has_lease", [False, True])
def test_a_deleted_key_is_named(
    page: Page, gateway: LocalGateway, client: Client, has_lease: bool
) -> None:
    client.put("gone/a", "old", lease=client.grant_lease(600) if has_lease else None)
    open_folder(page, gateway, "gone/")
    press(page, "Allow changes")
    press(page, "a")
    page.fill("#editor-value", "new")
    client.delete("gone/a")
    press(page, "Save")
    expect(page.locator("#editor-error")).to_contain_text("was deleted or has expired")
    assert client.get("gone/a") is None

    press(page, "Save")
    expect(page.locator("#question-title")).to_have_text("Create the key again?")
    confirm(page)
    expect(page.locator("#editor")).to_be_hidden()
    assert client.get("gone/a").value == b"new"


def test_the_text_outlives_the_session(page: Page, gateway: LocalGateway, client: Client) -> None:
    """The editor and its question make room for the sign-in, and the text can be saved after it.
    The new session begins read-only, so Save asks first.
    """
    client.put("session/a", "old")
    open_folder(page, gateway, "session/")
    press(page, "Allow changes")
    press(page, "a")
    page.fill("#editor-value", "new")
    press(page, "Delete")
    page.context.clear_cookies()
    expect(page.locator("#sign-in-error")).to_contain_text("Your session has ended")
    assert page.locator("dialog[open]").count() == 0

    page.get_by_label("Token", exact=True).fill(gateway.token)
    press(page, "Sign in")
    expect(page.locator("#editor")).to_be_visible()
    assert page.get_attribute("#allow", "aria-pressed") == "false"
    press(page, "Save")
    expect(page.locator("#question-title")).to_have_text("Allow changes?")
    assert client.get("session/a").value == b"old"
    confirm(page)
    expect(page.locator("#keys td").nth(1)).to_have_text("new")


@pytest.mark.parametrize(("name", "prefix"), [("stranger", "other/"), ("colleague", "secret/")])
def test_the_text_is_kept_only_for_a_reader(
    page: Page, local: LocalCluster, gateway: LocalGateway, client: Client, name: str, prefix: str
) -> None:
    """Another person signs in after the session has ended."""
    client.put("secret/a", "old")
    token = access(local, "add", name, "--read", prefix)
    open_folder(page, gateway, "secret/")
    press(page, "Allow changes")
    press(page, "a")
    page.fill("#editor-value", "new")
    page.context.clear_cookies()
    expect(page.locator("#sign-in-error")).to_contain_text("Your session has ended")

    page.get_by_label("Token", exact=True).fill(token)
    press(page, "Sign in")
    expect(page.locator("#identity")).to_have_text(name)
    may_read = prefix == "secret/"
    fields = [page.input_value("#editor-key"), page.input_value("#editor-value")]
    assert fields == (["secret/a", "new"] if may_read else ["", ""])
    assert page.locator("#editor").is_visible() == may_read


def test_a_lease_is_shown_and_kept(page: Page, gateway: LocalGateway, client: Client) -> None:
    """The saved key ends with its lease. A new key, made next, does not inherit it."""
    lease = client.grant_lease(7_300)
    client.put("workers/a", "old", lease=lease)
    open_folder(page, gateway, "workers/")
    press(page, "Allow changes")
    press(page, "a")
    hint = f"Lease {lease.id:016x}: 2 hours left. Saving keeps it."
    expect(page.locator("#editor-hint")).to_contain_text(hint)
    page.fill("#editor-value", "new")
    press(page, "Save")
    expect(page.locator("#editor")).to_be_hidden()
    saved = client.get("workers/a")
    assert (saved.value, saved.lease) == (b"new", lease.id)
    press(page, "New key")
    page.fill("#editor-key", "workers/b")
    press(page, "Save")
    expect(page.locator("#editor")).to_be_hidden()
    client.revoke_lease(lease)
    assert [item.key for item in client.list("workers/")] == [b"workers/b"]


def test_keys_of_the_system_are_read_only(
    page: Page, gateway: LocalGateway, client: Client
) -> None:
    """A lock can't be saved, deleted or created, even by the administrator."""
    with client.lock("nightly", ttl=120):
        open_folder(page, gateway, "raftudp/")
        press(page, "Allow changes")
        press(page, "lock/")
        press(page, "nightly")
        expect(page.locator("#editor-hint")).to_contain_text("read-only")
        expect(page.locator("#editor button:visible")).to_have_text(["Close"])
        press(page, "Close")
        press(page, "New key")
        page.fill("#editor-key", "raftudp/lock/other")
        press(page, "Save")
        expect(page.locator("#editor-error")).to_contain_text("belong to raftudp")
        assert client.get("raftudp/lock/other") is None


def test_a_search_reads_all_keys(page: Page, gateway: LocalGateway) -> None:
    """It finds the last of 60 pages. They are made up, because so many real keys take long."""

    def answer(route: Route) -> None:
        after = parse_qs(urlsplit(route.request.url).query).get("after", ["k00"])[0]
        item = {"key": f"k{int(after[1:]) + 1:02}", "value": "", "revision": 1}
        route.fulfill(json={"items": [item], "more": item["key"] != "k60"})

    page.route(re.compile(r"/v1/keys\?prefix="), answer)
    page.goto(gateway.sign_in_url())
    page.click("#keys-link")
    page.fill("#search", "k60")
    expect(page.locator("#keys-state")).to_have_text("1 key found.")
    page.unroute_all(behavior="wait")


def test_many_windows(page: Page, gateway: LocalGateway, client: Client) -> None:
    """A browser has six connections. Seven windows all read the keys, and see each change once."""
    client.put("windows/a", "1")
    open_folder(page, gateway, "windows/")
    windows = [page]
    for _ in range(6):
        windows.append(page.context.new_page())
        windows[-1].goto(page.url)
        expect(windows[-1].locator("#keys button")).to_have_text(["a"])
    for name in "bc":
        client.put(f"windows/{name}", "1")
        for window in windows:
            expect(window.locator("#changes li").first).to_contain_text(f"windows/{name}")
    for window in windows:
        expect(window.locator("#changes li")).to_have_count(2)


def test_markup_stays_text(page: Page, gateway: LocalGateway, client: Client) -> None:
    """In keys, values and locks. No real server can have such a name, so the answer is changed."""

    def rename(route: Route) -> None:
        route.fulfill(body=route.fetch().text().replace("ss-", json.dumps(MARKUP)[1:-1]))

    page.route("**/page/cluster", rename)
    client.put("markup/<img src=x>", MARKUP)
    open_folder(page, gateway, "markup/")
    client.put(f"markup/{MARKUP}", MARKUP)
    with client.lock(MARKUP, owner=MARKUP, ttl=120):
        for part in ("#keys", "#changes", "#locks", "#leader", "#problem", "#servers", "#story"):
            expect(page.locator(part)).to_contain_text(MARKUP)
        press(page, "<img src=x>")
        expect(page.locator("#editor-value")).to_have_value(MARKUP)
        expect(page.locator("img")).to_have_count(0)
    page.unroute_all(behavior="wait")


def test_rights(page: Page, local: LocalCluster, gateway: LocalGateway, client: Client) -> None:
    """A token sees only what it may read, has no buttons, and loses the page when it is removed."""
    view = f"{gateway.url}/page/cluster"
    actions = f"{gateway.url}/page/actions"
    client.transact(put={"public/a": "1", "secret/a": "1"})
    assert page.request.get(view).status == page.request.post(actions).status == 401
    sign_in(page, gateway.url, "wrong")
    expect(page.locator("#sign-in-error")).to_contain_text("token")
    sign_in(page, gateway.url, access(local, "add", "reader", "--read", "public/"))
    expect(page.locator("#keys button")).to_have_text(["public/"])
    expect(page.locator(":is(#summary, #allow, #new-key):visible")).to_have_count(0)
    assert page.request.get(view).status == 403
    for key, status in (("public/a", 200), ("secret/a", 403), ("", 400)):
        assert page.request.get(f"{gateway.url}/page/time-to-live?key={key}").status == status
    press(page, "Sign out")
    expect(page.locator("#sign-in")).to_be_visible()
    sign_in(page, gateway.url, access(local, "add", "viewer", "--allow", "status"))
    expect(page.locator("#leader")).to_contain_text("ss-")
    expect(page.locator("#servers button:visible")).to_have_count(0)
    assert page.request.get(view).json()["why"] is None
    assert page.request.post(actions, data={"action": "kill", "servers": ["ss-0"]}).status == 403
    access(local, "remove", "viewer")
    expect(page.locator("#sign-in-error")).to_contain_text("Your session has ended")


def password_dialogs(page: Page) -> list[str]:
    """A list that gets each URL for which Chromium would ask its user for a password."""
    urls: list[str] = []
    session = page.context.new_cdp_session(page)

    def go_on(event: dict[str, Any]) -> None:
        session.send("Fetch.continueRequest", {"requestId": event["requestId"]})

    def cancel(event: dict[str, Any]) -> None:
        urls.append(event["request"]["url"])
        reply = {"authChallengeResponse": {"response": "CancelAuth"}}
        session.send("Fetch.continueWithAuth", {"requestId": event["requestId"], **reply})

    session.on("Fetch.requestPaused", go_on)
    session.on("Fetch.authRequired", cancel)
    session.send("Fetch.enable", {"handleAuthRequests": True})
    return urls


def test_a_user_signs_in_with_a_password(page: Page, local: LocalCluster, tmp_path: Path) -> None:
    """The password may have any characters, also spaces at its ends. The browser's own dialog for
    a password never opens.
    """
    users = tmp_path / "users"
    token = tmp_path / "token"
    users.write_text('[users."é"]\npassword = "a:€ "\nallow = ["status"]', "utf-8")
    create_token_file(token)
    (port,) = free_ports(1, socket.SOCK_STREAM)
    options = ("--listen", f"127.0.0.1:{port}", "--token-file", token, "--users-file", users)
    with running("http", *cluster_options(local), *options, address=r"http://[\d.]+:\d+") as url:
        dialogs = password_dialogs(page)
        page.goto(url)
        page.get_by_text("Use a password").click()
        page.get_by_label("User", exact=True).fill("é")
        page.get_by_label("Password", exact=True).fill("a:€")
        press(page, "Sign in")
        expect(page.locator("#sign-in-error")).to_contain_text("password is wrong")
        page.get_by_label("Password", exact=True).fill("a:€ ")
        press(page, "Sign in")
        expect(page.locator("#identity")).to_contain_text("é")

        press(page, "Sign out")
        expect(page.locator("#identity")).to_be_hidden()
        assert page.goto(f"{url}/v1/status").status == 401
        assert not dialogs


def test_wrong_actions(page: Page, local: LocalCluster, gateway: LocalGateway) -> None:
    """They are refused with a reason. A cluster that works is not recovered."""
    for action, servers, status in (
        ("kill", "ss-0", 400),
        ("kill", ["ss-0", "ss-9"], 400),
        ("explode", ["ss-0"], 400),
        ("recover", [], 400),
        ("start", ["ss-0"], 409),
        ("recover", ["ss-0"], 409),
    ):
        answer = page.request.post(
            f"{gateway.url}/page/actions",
            data={"action": action, "servers": servers},
            headers={"Authorization": f"Bearer {gateway.token}"},
        )
        assert answer.status == status and answer.json()["error"]
    assert processes_of(local).running() == local.names
