"""Shows a page on a desktop, in dark mode, on a projector and on a phone."""

import os
from pathlib import Path

from playwright.sync_api import Page, ViewportSize

from tests.suites.integration.replicas import until_timeout

DESKTOP = ViewportSize(width=1280, height=800)
PHONE = ViewportSize(width=390, height=844)
MARKUP = "</script><img src=x onerror=alert(1)><b>&amp;"
OVERFLOW = """async () => {
  await new Promise(requestAnimationFrame);
  return document.documentElement.scrollWidth - innerWidth;
}"""


def check_screens(page: Page, name: str) -> None:
    """The page fits the width of each screen. Pictures go to the directory `SCREENSHOTS`."""

    def check(screen: str) -> None:
        for _ in until_timeout():  # the chart is drawn again after a change of the size
            if (overflow := page.evaluate(OVERFLOW)) <= 0:
                break
        if directory := os.environ.get("SCREENSHOTS"):
            path = Path(directory, f"{name}-{screen}.png")
            page.screenshot(path=path, full_page=screen == "phone")
        assert overflow <= 0, screen

    page.click("#projector")
    check("projector")
    page.click("#projector")
    check("desktop")
    page.emulate_media(color_scheme="dark")
    check("dark")
    page.emulate_media(color_scheme="light")
    page.set_viewport_size(PHONE)
    check("phone")
    page.set_viewport_size(DESKTOP)
