"""A teacher runs `raftudp up`, and uses the mouse or a remote control."""

import re
from collections.abc import Iterator

import pytest
from playwright.sync_api import Locator, Page, Route, expect

from raftudp.timeline.chart_data import chart_data
from tests.gateways.http.dashboard.recorded_answers import SECOND, late_election
from tests.suites.browser.live_page import confirm, leader_of_all, press, running, server
from tests.suites.browser.screens import check_screens
from tests.suites.integration.up_process import free_base_port

pytestmark = pytest.mark.timeout(300)


@pytest.fixture(autouse=True)
def up(page: Page) -> Iterator[None]:
    ports = ("--base-port", free_base_port(3), "--gateway-port", 0)
    with running("up", "--no-shell", *ports, address=r"http\S+#code=\w+") as link:
        page.goto(link)
        yield


def next_step(page: Page, text: str, key: str = "Space") -> None:
    expect(page.locator("#lesson-text")).to_contain_text(text)
    expect(page.locator("#lesson-next")).to_be_enabled()
    page.keyboard.press(key)


def test_three_lessons(page: Page) -> None:
    """An election, a minority that can't commit, and a lost quorum with its recovery."""
    leader_of_all(page)
    story = page.locator("#story")
    text = page.locator("#lesson-text")
    assert "code" not in page.url
    page.get_by_text("An election", exact=True).click()
    next_step(page, "Its heartbeats", "PageDown")
    for _ in range(2):  # a remote control selects "Allow changes", and confirms it
        page.keyboard.press("PageDown")
    expect(text).to_contain_text("had no leader")
    expect(page.locator("xpath=//*[@class='outage error'][@width > 200]")).to_have_count(1)
    next_step(page, "had no leader", "ArrowRight")
    expect(page.locator("#lesson-next")).to_contain_text("Start ")
    first = page.inner_text("#lesson-next").removeprefix("Start ")
    expect(story).to_contain_text(f"{first} was killed")
    expect(page.locator("#chart .head-vote").first).to_be_visible()
    expect(page.locator("#chart .span.pre-candidate").first).to_be_attached()
    check_screens(page, "election")
    page.keyboard.press("ArrowLeft")
    next_step(page, "had no leader")
    press(server(page, first), "Wipe")  # it returns in another way than the lesson's
    confirm(page)
    next_step(page, f"{first} is back as a follower")

    page.get_by_text("A minority can't commit", exact=True).click()
    next_step(page, "It commits a write")
    next_step(page, "All logs have grown")
    expect(text).to_contain_text("The majority elected")
    expect(page.locator("#write")).to_be_enabled()
    has_entry = "stays dashed" in text.inner_text()  # on a busy machine the write is too late
    if has_entry:
        expect(page.locator(".server:has(.absent) + .log .uncommitted").first).to_be_visible()
    check_screens(page, "minority")
    page.click("#remedy:has-text('Heal')")
    next_step(page, "replaced its entry" if has_entry else "copied the entries")
    expect(page.locator("#servers .uncommitted")).to_have_count(0)

    page.get_by_text("A lost quorum", exact=True).click()
    next_step(page, "Raft is safe")
    confirm(page)
    expect(text).to_contain_text("until a person decides")
    expect(page.locator("#leader")).to_have_text("No leader")
    expect(page.locator("#problem")).to_contain_text("Quorum lost")
    check_screens(page, "quorum-lost")
    page.click("#lesson-next")
    confirm(page)
    next_step(page, "The others copied its log")
    expect(page.locator("#identity")).to_contain_text("recovery epoch 2")
    check_screens(page, "recovered")
    story.get_by_role("link", name="The cluster was recovered").click()
    expect(page.locator("#chart .cursor")).to_have_count(1)
    press(page, "Back to now")
    expect(page.locator("#chart .cursor")).to_have_count(0)


def test_a_lesson_tells_only_what_happened(page: Page) -> None:
    """The leader is cut off without a write, so no entry is replaced."""
    leader_of_all(page)
    press(page, "Allow changes")
    page.get_by_text("A minority can't commit", exact=True).click()
    next_step(page, "It commits a write")
    expect(page.locator("#lesson-text")).to_contain_text("All logs have grown")
    press(server(page, leader_of_all(page)), "Cut off")
    next_step(page, "got no write")
    expect(page.locator("#lesson-text")).to_contain_text("copied the entries that it lacked")


def test_only_the_summary_gives_advice(page: Page) -> None:
    """Two of three are killed. An error does not cover the navigation, and does not stay."""
    name = leader_of_all(page)
    press(page, "Allow changes")
    for other in sorted({"ss-0", "ss-1", "ss-2"} - {name}):
        press(server(page, other), "Kill")
    expect(page.locator("#remedy")).to_have_text(f"Recover from {name}")
    expect(page.locator(".server .pre-candidate")).to_have_text("pre-vote")
    page.route(
        "**/page/actions", lambda route: route.fulfill(status=409, json={"error": "no " * 99})
    )
    press(server(page, name), "Pause")
    notice = page.locator("#notice.error")
    expect(notice).to_be_visible()
    assert notice.bounding_box()["y"] > page.locator("#summary").bounding_box()["y"]
    page.click("#keys-link")
    assert notice.is_hidden()
    for place in ("#keys-state", "#locks-state"):
        expect(page.locator(place)).to_contain_text("See “What to do” at the top")
        expect(page.locator(place)).not_to_contain_text("start")


def test_a_lesson_with_seven_servers_fits_the_screen(page: Page) -> None:
    """Its text and all lanes are in view. Four servers are added to the gateway's answer."""

    def add_servers(route: Route) -> None:
        view = route.fetch().json()
        follower = min(view["servers"], key=lambda each: each["role"])
        view["servers"] += [{**follower, "name": f"ss-{number}"} for number in range(3, 7)]
        view["chart"]["servers"] = [each["name"] for each in view["servers"]]
        route.fulfill(json=view)

    leader_of_all(page)
    page.route("**/page/cluster", add_servers)
    expect(page.locator(".server")).to_have_count(7)
    page.get_by_text("An election", exact=True).click()
    for _ in ("desktop", "projector"):
        for part in (page.locator("#lesson-text"), server(page, "ss-6")):
            expect(part).to_be_in_viewport(ratio=1)
        page.click("#projector")
    check_screens(page, "seven")
    page.unroute_all(behavior="wait")


def test_each_fault_has_its_remedy(page: Page) -> None:
    """The button in the summary leads back to a cluster that works, even after a total loss."""
    summary = page.locator("#summary")
    story = page.locator("#story")
    press(server(page, "ss-0"), "Kill")
    press(page, "Cancel")
    press(page, "Allow changes")
    press(server(page, "ss-0"), "Wipe")
    press(page, "Cancel")
    for fault, remedy, sentence in (
        ("Pause", "Resume", "resumed"),
        ("Cut off", "Heal", "is connected again"),
    ):
        name = leader_of_all(page)
        press(server(page, name), fault)
        press(summary, f"{remedy} {name}")
        expect(story).to_contain_text(f"{name} {sentence} after")
    expect(story).not_to_contain_text("killed")
    expect(story).not_to_contain_text("wiped")
    for name in ("ss-0", "ss-1", "ss-2"):
        press(server(page, name), "Kill")
    press(summary, "Start ss-0, ss-1 and ss-2")
    press(summary, "Create a new cluster")
    confirm(page)
    leader_of_all(page)
    press(server(page, "ss-1"), "Kill")
    expect(summary).to_contain_text("The cluster works, but")


def test_a_write_shows_its_revision(page: Page) -> None:
    leader_of_all(page)
    press(page, "Allow changes")
    page.click("#write")
    expect(page.locator("#notice")).to_contain_text("is committed, and has the revision ")


def test_a_busy_button_keeps_the_focus(page: Page) -> None:
    """It ignores a second press, and a key that is held down presses it once."""
    held: list[Route] = []

    def hold(route: Route) -> None:
        held.append(route)

    def press_slowly(button: Locator) -> None:
        expect(button).to_be_visible()
        expect(button).to_be_enabled()
        button.focus()
        page.keyboard.down("Enter")
        expect(button).to_be_disabled()
        page.keyboard.press("Space")
        page.wait_for_timeout(100)  # the browser moves the focus when it next draws
        assert button.evaluate("button => button === document.activeElement")
        (route,) = held
        held.clear()
        route.continue_()

    follower = min({"ss-0", "ss-1", "ss-2"} - {leader_of_all(page)})
    kill = server(page, follower).get_by_role("button").first
    press(page, "Allow changes")
    page.route(re.compile("/page/actions|/v1/keys/"), hold)

    for button, label in ((page.locator("#write"), "Write"), (kill, "Start")):
        press_slowly(button)
        expect(button).to_have_text(label)
        expect(button).to_be_enabled()
        page.keyboard.down("Enter")
        page.keyboard.up("Enter")
        assert button.is_enabled()

    press_slowly(page.locator("#remedy"))
    expect(page.locator("#summary")).to_be_focused()


def test_a_long_log_has_indexes(page: Page) -> None:
    """Every second column has its number."""

    def lengthen(route: Route) -> None:
        view = route.fetch().json()
        for one in view["servers"]:
            one["log"] = {"first": 3_494, "commit": 3_509, "entries": [[2, "command"]] * 16}
        route.fulfill(json=view)

    leader_of_all(page)
    page.route("**/page/cluster", lengthen)
    expect(page.locator("#indexes span:not(:empty)")).to_have_text(
        ["3,501", "3,503", "3,505", "3,507", "3,509"]
    )
    check_screens(page, "long-log")
    page.unroute_all(behavior="ignoreErrors")


def test_space_presses_the_focused_button(page: Page) -> None:
    """It is the lesson's key only while the keyboard has not moved to a button."""
    projector = page.locator("#projector")
    leader_of_all(page)
    page.get_by_text("An election", exact=True).click()
    expect(page.locator("#lesson-next")).to_be_enabled()
    page.focus("#allow")
    page.keyboard.press("Tab")
    page.keyboard.press("Space")
    assert page.locator("#question").is_hidden()
    expect(projector).to_have_attribute("aria-pressed", "true")

    projector.click()
    next_step(page, "Its heartbeats")
    expect(page.locator("#question-title")).to_have_text("Allow changes?")
    expect(projector).to_have_attribute("aria-pressed", "false")


def test_elections_by_buttons_cause_no_warning(page: Page) -> None:
    leader_of_all(page)
    press(page, "Allow changes")
    for _ in range(3):
        card = server(page, leader_of_all(page))
        press(card, "Cut off")
        expect(card.locator(".absent")).to_have_text("cut off")
        expect(page.locator(".server:not(:has(.absent)) .leader")).to_have_count(1)
        press(card, "Heal")

    leader_of_all(page)
    assert "changes often" not in page.inner_text("#problem")


def test_a_late_answer_adds_no_time_without_a_leader(page: Page) -> None:
    """The answers of the servers are made up, because real ones are rarely that late."""
    chart = chart_data(late_election().events(), ["a", "b"], 0, 20 * SECOND) | {"start": 0}
    page.route(
        "**/page/cluster", lambda route: route.fulfill(json=route.fetch().json() | {"chart": chart})
    )
    expect(page.locator("#story")).to_contain_text("a was elected for term 3")
    assert page.inner_text("#story").count("No leader") == 1
    page.unroute_all(behavior="ignoreErrors")


def test_space_does_nothing_after_a_button_has_lost_the_focus(page: Page) -> None:
    """A button loses it when it is hidden."""
    leader_of_all(page)
    press(page, "Allow changes")
    page.get_by_text("An election", exact=True).click()
    expect(page.locator("#lesson-next")).to_be_enabled()
    page.keyboard.press("Tab")
    page.locator(":focus").blur()
    page.evaluate("$('lesson-next').addEventListener('click', () => { window.stepped = true; })")
    page.keyboard.press("Space")
    assert not page.evaluate("window.stepped")

    page.click("#lesson-text")
    page.keyboard.press("Space")
    assert page.evaluate("window.stepped")
