"""The live page of a cluster that a program uses and changes meanwhile."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from raftudp import LocalCluster
from tests.suites.browser.live_page import (
    confirm,
    gateway_with_buttons,
    leader_of_all,
    press,
    server,
)
from tests.suites.browser.screens import DESKTOP, PHONE

pytestmark = pytest.mark.timeout(300)


@pytest.fixture
def cluster(page: Page) -> Iterator[LocalCluster]:
    with LocalCluster(has_disks=True) as started, gateway_with_buttons(started) as gateway:
        page.goto(gateway.sign_in_url())
        leader_of_all(page)
        press(page, "Allow changes")
        yield started


def test_a_lesson_waits_for_its_own_write(page: Page, cluster: LocalCluster) -> None:
    """Other writes, such as the renewals of a lock, do not end its step."""
    page.get_by_text("A minority can't commit", exact=True).click()
    expect(page.locator("#lesson-next")).to_have_text("Write")
    entries = page.locator(".server:has(.leader) + .log [title*='of a client, committed']")
    count = entries.count()
    cluster.client(timeout=60).put("other", "1", ttl=600)
    expect(entries).not_to_have_count(count)
    assert "1 of 4" in page.text_content("#lesson-title")

    page.click("#lesson-next")
    expect(page.locator("#lesson-title")).to_contain_text("2 of 4")


def test_a_slow_start(
    page: Page, cluster: LocalCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The process waits for a file, as if it read a large data directory."""
    gate = tmp_path / "gate"
    waiting = f"import os, time\nwhile not os.path.exists({str(gate)!r}): time.sleep(0.05)"
    (tmp_path / "sitecustomize.py").write_text(waiting)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
    card = server(page, cluster.names[0])
    press(card, "Kill")
    press(card, "Start")
    try:
        expect(card.get_by_role("button", name="Kill")).to_be_visible()
        assert "starting" in card.inner_text()
    finally:
        gate.touch()

    leader_of_all(page)


def test_revisions_after_a_recovery_are_whole(page: Page, cluster: LocalCluster) -> None:
    cluster.wipe("ss-0", "ss-1")
    press(page, "Recover from ss-2")
    confirm(page)
    leader_of_all(page)
    revision = cluster.client(timeout=60).put("a", "1").revision

    page.click("#keys-link")
    cell = page.locator("#keys .figure").first
    expect(cell).to_have_text(str(revision))
    for screen in (DESKTOP, PHONE):
        page.set_viewport_size(screen)
        assert cell.evaluate("cell => cell.scrollWidth - cell.clientWidth") == 0
