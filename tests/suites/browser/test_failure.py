"""An operator opens the page of `raftudp http` during a failure."""

import socket
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from raftudp import LocalCluster
from raftudp.gateways.shared.access.token_file import create_token_file, read_token_file
from tests.suites.browser.live_page import leader_of_all, running, sign_in
from tests.suites.browser.screens import check_screens
from tests.suites.integration.replicas import free_ports

pytestmark = pytest.mark.timeout(300)


def test_without_a_quorum(page: Page, tmp_path: Path) -> None:
    """The page says who leads, what is wrong and what to do. It can't control servers."""
    create_token_file(tmp_path / "token")
    (port,) = free_ports(1, socket.SOCK_STREAM)
    with LocalCluster(has_disks=True) as cluster:
        options = (
            "--servers",
            ",".join(cluster.addresses.values()),
            "--listen",
            f"127.0.0.1:{port}",
        )
        files = (
            "--key-file",
            cluster.key_file,
            "--token-file",
            tmp_path / "token",
            "--marker",
            cluster.marker_file,
        )
        with running("http", *options, *files, address=r"http://[\d.]+:\d+") as url:
            cluster.kill("ss-0")
            cluster.kill("ss-1")
            sign_in(page, url, read_token_file(tmp_path / "token")[0])
            expect(page.locator("#leader")).to_have_text("No leader")
            expect(page.locator("#problem")).to_contain_text("ss-0 and ss-1 are not running")
            expect(page.locator("#step")).to_contain_text("Start")
            expect(page.locator("#story")).to_contain_text(
                "so far: ss-0 and ss-1 stopped answering"
            )
            check_screens(page, "failure")
            expect(page.get_by_role("button", name="Kill")).to_have_count(0)
            assert page.request.post(f"{url}/page/actions").status == 404
            cluster.start("ss-0")
            cluster.start("ss-1")
            leader_of_all(page)
            expect(page.locator("#story")).not_to_contain_text("so far")
            cluster.wipe("ss-0", "ss-1")
            expect(page.locator("#command")).to_contain_text("--from ss-2")
            check_screens(page, "command")
        expect(page.locator("#leader")).to_have_text("Unknown")
        expect(page.locator("#problem")).to_have_text("The gateway does not answer.")
