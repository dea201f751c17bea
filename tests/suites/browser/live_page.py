"""Starts the programs that serve the live page, and clicks in it."""

import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager

from playwright.sync_api import Locator, Page, expect

from raftudp import LocalCluster
from raftudp.gateways.http.dashboard.live_page import live_page
from raftudp.gateways.http.local_gateway import LocalGateway
from raftudp.operations.local.controls import Controls

RAFTUDP = (sys.executable, "-m", "raftudp")


def gateway_with_buttons(cluster: LocalCluster) -> LocalGateway:
    return LocalGateway(cluster, port=0, more_routes=live_page(Controls(cluster)))


@contextmanager
def running(*arguments: object, address: str) -> Iterator[str]:
    """Run a command. Yields the first match of `address` in its output. It must end cleanly."""
    command = [*RAFTUDP, *map(str, arguments)]
    with subprocess.Popen(
        command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    ) as process:
        try:
            yield next(found[0] for line in process.stdout if (found := re.search(address, line)))
        finally:
            process.terminate()
            output, _ = process.communicate()
    assert process.returncode == 0 and "Traceback" not in output and "was killed" not in output, (
        output
    )


def press(place: Page | Locator, label: str) -> None:
    place.get_by_role("button", name=label, exact=True).click()


def confirm(page: Page) -> None:
    page.click("#question-yes")


def server(page: Page, name: str) -> Locator:
    return page.get_by_role("group", name=name, exact=True)


def sign_in(page: Page, url: str, token: str) -> None:
    page.goto(url)
    page.get_by_label("Token", exact=True).fill(token)
    press(page, "Sign in")


def leader_of_all(page: Page) -> str:
    """Wait until two servers follow a leader, and return its name."""
    expect(page.locator("#servers:not(:has(.absent)):has(.leader) .follower")).to_have_count(2)
    return page.inner_text(".server:has(.leader) b")
