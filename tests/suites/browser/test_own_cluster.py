"""The live page of a cluster that a program uses and changes meanwhile."""

import os
import re
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from raftudp import LocalCluster
from raftudp.system.marker.content import MarkerContent
from raftudp.system.marker.file_marker import FileMarker
from tests.suites.browser.live_page import (
    confirm,
    gateway_with_buttons,
    leader_of_all,
    press,
    server,
)
from tests.suites.browser.screens import DESKTOP, PHONE, check_screens

pytestmark = pytest.mark.timeout(300)


@pytest.fixture
def local(page: Page) -> Iterator[LocalCluster]:
    with LocalCluster(has_disks=True) as started, gateway_with_buttons(started) as gateway:
        page.goto(gateway.sign_in_url())
        leader_of_all(page)
        press(page, "Allow changes")
        yield started


def test_a_lesson_waits_for_its_own_write(page: Page, local: LocalCluster) -> None:
    """Other writes, such as the renewals of a lock, do not end its step."""
    page.get_by_text("A minority can't commit", exact=True).click()
    expect(page.locator("#lesson-next")).to_have_text("Write")
    entries = page.locator(".server:has(.leader) + .log [title*='of a client, committed']")
    count = entries.count()
    local.client(timeout=60).put("other", "1", ttl=600)
    expect(entries).not_to_have_count(count)
    assert "1 of 4" in page.text_content("#lesson-title")

    page.click("#lesson-next")
    expect(page.locator("#lesson-title")).to_contain_text("2 of 4")


def test_a_slow_start(
    page: Page, local: LocalCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The process waits for a file, as if it read a large data directory."""
    gate = tmp_path / "gate"
    waiting = f"import os, time\nwhile not os.path.exists({str(gate)!r}): time.sleep(0.05)"
    (tmp_path / "sitecustomize.py").write_text(waiting)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
    card = server(page, local.names[0])
    press(card, "Kill")
    press(card, "Start")
    try:
        expect(card.get_by_role("button", name="Kill")).to_be_visible()
        assert "starting" in card.inner_text()
        assert f"{local.names[0]} is starting." in page.inner_text("#problem")
    finally:
        gate.touch()

    leader_of_all(page)


def test_revisions_after_a_recovery_are_whole(page: Page, local: LocalCluster) -> None:
    local.wipe("ss-0", "ss-1")
    press(page, "Recover from ss-2")
    confirm(page)
    leader_of_all(page)
    revision = local.client(timeout=60).put("a", "1").revision

    page.click("#keys-link")
    cell = page.locator("#keys .figure").first
    expect(cell).to_have_text(str(revision))
    for screen in (DESKTOP, PHONE):
        page.set_viewport_size(screen)
        assert cell.evaluate("cell => cell.scrollWidth - cell.clientWidth") == 0


def test_a_running_recovery_is_not_called_interrupted(
    page: Page, local: LocalCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The recovery is held after it has changed the marker file."""
    may_continue = threading.Event()
    replace = FileMarker.replace

    def replace_and_wait(marker: FileMarker, old: MarkerContent, new: MarkerContent) -> bool:
        is_replaced = replace(marker, old, new)
        may_continue.wait()
        return is_replaced

    local.wipe("ss-0", "ss-1")
    monkeypatch.setattr(FileMarker, "replace", replace_and_wait)
    press(page, "Recover from ss-2")
    confirm(page)
    try:
        expect(page.locator("#problem")).to_contain_text("being recovered with the data of ss-2")
        expect(page.locator("#remedy")).to_be_hidden()
    finally:
        may_continue.set()

    expect(page.locator("#problem")).to_contain_text("The cluster works")


def test_a_partition_without_a_button_has_a_sentence(page: Page, local: LocalCluster) -> None:
    follower = min(set(local.names) - {leader_of_all(page)})
    local.partition(follower)
    expect(page.locator("#story")).to_contain_text(f"{follower} stopped answering the leader")

    local.partition()
    expect(page.locator("#story")).to_contain_text(re.compile(f"{follower} .{{5,20}} again after"))


def test_the_keyboard_stays_on_the_main_button(page: Page, local: LocalCluster) -> None:
    main = page.locator("#lesson-next")
    lesson = page.locator("#lesson-list button").first
    page.keyboard.press("Tab")
    lesson.press("Enter")
    for label, key in (("Kill", "Enter"), ("Next", "Space"), ("Start", "Enter"), ("Fin", "Enter")):
        expect(main).to_contain_text(label)
        expect(main).to_be_enabled()
        assert page.evaluate("document.activeElement.id") == "lesson-next"
        page.keyboard.press(key)

    expect(lesson).to_be_focused()


def test_a_double_click_is_one_step(page: Page, local: LocalCluster) -> None:
    main = page.locator("#lesson-next")
    page.get_by_text("An election", exact=True).click()
    main.click()
    expect(page.locator("#lesson-text")).to_contain_text("had no leader")
    actions: list[str] = []
    page.on("request", lambda request: request.method == "POST" and actions.append(request.url))

    main.dblclick()
    expect(page.locator("#lesson-title")).to_contain_text("3 of 4")
    assert not actions


def test_the_dashed_entry_stays_in_view(page: Page, local: LocalCluster) -> None:
    """The majority commits more entries than the page has columns."""
    text = page.locator("#lesson-text")
    page.get_by_text("A minority can't commit", exact=True).click()
    press(page.locator("#lesson"), "Write")
    page.click("#lesson-next:has-text('Cut off')")
    expect(text).to_contain_text("The majority elected")
    if "stays dashed" not in text.inner_text():
        pytest.skip("on a busy machine, the write comes after the leader has stepped down")

    client = local.client(timeout=60)
    for _ in range(30):
        client.put("renewed", "1")
    expect(page.locator("#indexes span").last).to_have_text(re.compile(r"^[3-9]\d$"))
    assert page.locator(".server:has(.absent) + .log .uncommitted").count() > 0
    check_screens(page, "dashed-entry")
