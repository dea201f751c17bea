"""One headless Chromium for each file, and a new page for each test."""

import shutil
from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, Page, expect, sync_playwright

from tests.suites.browser.screens import DESKTOP

PROGRAMS = ("chromium", "chromium-browser", "google-chrome", "chrome")
OPTIONS = (
    *("--disable-gpu", "--disable-quic", "--no-first-run", "--disable-sync"),
    *("--disable-background-networking", "--disable-component-update"),
)
TIMEOUT_MS = 60_000


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    """Until Playwright ends, its event loop makes `asyncio.run` fail in other files."""
    program = next(filter(None, map(shutil.which, PROGRAMS)), None)
    if program is None:
        pytest.skip("Chromium is not installed")
    expect.set_options(timeout=TIMEOUT_MS)
    with sync_playwright() as playwright:
        launched = playwright.chromium.launch(executable_path=program, args=OPTIONS)
        yield launched
        launched.close()


@pytest.fixture
def page(browser: Browser) -> Iterator[Page]:
    """The test fails if a script fails, or if the page tries to load or run anything foreign."""
    errors: list[object] = []
    messages: list[str] = []
    with browser.new_context(viewport=DESKTOP) as context:
        opened = context.new_page()
        opened.set_default_timeout(TIMEOUT_MS)
        opened.on("pageerror", lambda error: errors.append(error.stack))
        opened.on("console", lambda message: messages.append(message.text))
        yield opened
    assert not errors
    assert not [text for text in messages if "Content Security Policy" in text]
