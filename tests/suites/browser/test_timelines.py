"""The pages of `raftudp timeline` and `raftudp simulate` in a browser."""

import re
import subprocess
import sys
from pathlib import Path

from playwright.sync_api import Page, expect

from raftudp.timeline.details import Arrow, Details, LogEnd, MessageKind
from raftudp.timeline.events import Event
from raftudp.timeline.page import Note, Timeline
from raftudp.timeline.page import page as page_text
from tests.suites.browser.screens import MARKUP, check_screens
from tests.timeline.example_logs import events

SHORT_FAILURE = events(
    "0 ss-0 become_leader 2; 0 ss-1 follow 2 ss-0; 0 ss-2 follow 2 ss-0;"
    "212 ss-1 stopped; 213 ss-0 stopped; 216 ss-1 started; 216.1 ss-1 resume 2;"
    "216.9 ss-2 timeout 3; 217 ss-1 grant_vote 3 ss-2; 217 ss-2 become_leader 3;"
    "230 ss-0 started; 230 ss-0 resume 3; 400 ss-2 commit 3"
)


def show(page: Page, timeline: Timeline, directory: Path) -> None:
    (directory / "page.html").write_text(page_text(timeline), "utf-8")
    page.goto((directory / "page.html").as_uri())


def simulate(page: Page, directory: Path, *options: str) -> None:
    path = directory / "page.html"
    command = [sys.executable, "-m", "raftudp", "simulate", *options, "--timeline", path]
    subprocess.run(command, check=True)
    page.goto(path.as_uri())


def test_a_sentence_leads_to_its_place(page: Page, tmp_path: Path) -> None:
    """A failure of 1% of the time fills the picture after one click, and after a reload."""
    title = "raftudp: ss-0, ss-1, ss-2"
    show(page, Timeline(title, SHORT_FAILURE, start_us=1_767_252_000_000_000), tmp_path)
    wide_band = page.locator("xpath=//*[@class='outage error'][@width > 300]")
    expect(page.locator(".flag")).to_have_text("No leader")
    assert "6 min 40 s, 3 servers, 13 events. No leader for 4 s in" in page.inner_text("#summary")
    expect(wide_band).to_have_count(0)
    page.get_by_role("link", name="07:23:33 No leader for 4 s: ss-0 and ss-1 were stopped").click()
    expect(wide_band).to_have_count(1)
    page.reload()
    expect(wide_band).to_have_count(1)
    check_screens(page, "timeline")
    page.get_by_role("button", name="Show all").click()
    expect(wide_band).to_have_count(0)
    page.locator(".flag text").click()
    expect(wide_band).to_have_count(1)


def test_keyboard_and_mouse(page: Page, tmp_path: Path) -> None:
    """Keys work without a click on the picture. Dragging moves the view."""
    show(page, Timeline("a title", SHORT_FAILURE), tmp_path)
    page.keyboard.press("ArrowRight")
    expect(page.locator("#details")).to_contain_text("ss-0 become_leader")
    page.keyboard.press("ArrowDown")
    expect(page.locator("#details")).to_contain_text("ss-1 follow")
    page.keyboard.press("+")
    expect(page.locator("#listed")).to_have_text("3 events in view")
    page.mouse.move(1100, 200)
    page.mouse.down()
    page.mouse.move(700, 200)
    page.mouse.up()
    expect(page.locator("#listed")).to_have_text("9 events in view")


def next_until(page: Page, text: str, key: str = "Space") -> None:
    for _ in range(20):
        if text in page.inner_text("#steps .current"):
            return
        page.keyboard.press(key)
    raise AssertionError(f"no step has {text!r}")


def test_figure_8(page: Page, tmp_path: Path) -> None:
    """The entry is on a majority and dashed, and is then overwritten. Each key shows one step."""
    simulate(page, tmp_path, "--scene", "figure-8")
    step = page.locator("#step-number")
    page.get_by_role("button", name="Next").click()
    expect(page.locator("#chart .label.apart")).to_have_text("cut off")
    expect(page.locator("#chart .on.pre-candidate")).to_have_text("asks for pre-votes, term 2")
    for key, number in (("ArrowRight", 3), ("PageDown", 4), ("ArrowLeft", 3), ("PageUp", 2)):
        page.keyboard.press(key)
        expect(step).to_contain_text(f"Step {number} of")
    next_until(page, "a majority. May A commit it?")
    expect(page.locator("#subject")).to_have_text("x=1 is on 3 of 5 servers, not committed")
    expect(page.locator("#logs .subject.uncommitted")).to_have_count(3)
    for _ in ("desktop", "projector"):
        expect(page.locator("#subject")).to_be_in_viewport(ratio=1)
        page.click("#projector")
    check_screens(page, "scene")
    next_until(page, "(d)")
    expect(page.locator("#logs del")).to_have_text(["x=1", "x=1"])


def test_a_lost_datagram(page: Page, tmp_path: Path) -> None:
    """One picture has the loss, the refusal and the repair. A click tells more."""
    simulate(page, tmp_path, "--scene", "lost-datagram")
    next_until(page, "sends x=1 again")
    for mark, text in (("lost", "x=1"), ("refusal", "I lack 5"), ("again", "again: [x=1")):
        expect(page.locator(f"#chart .label.{mark}")).to_contain_text(text)
    page.click("#chart .label.lost")
    expect(page.locator("#details")).to_contain_text(re.compile("A to C: Append.*It was lost"))
    check_screens(page, "lost-datagram")
    page.get_by_role("button", name="Entries").click()
    expect(page.locator("#chart .message.entries")).to_have_count(0)


def test_a_simulation(page: Page, tmp_path: Path) -> None:
    """A run has its sentences, timers and logs. Its messages appear when there is room."""
    simulate(page, tmp_path, "--seed", "17", "--seconds", "5")
    expect(page.locator("#story")).to_contain_text("was elected")
    expect(page.locator("#chart .ramp")).to_have_count(1)
    expect(page.locator("#logs .entry").first).to_be_visible()
    expect(page.locator("#chart .message")).to_have_count(0)
    check_screens(page, "simulation")
    page.get_by_role("button", name="zoom in to see them").click()
    expect(page.locator("#chart .message").first).to_be_attached()
    check_screens(page, "simulation-messages")


def test_the_star_is_not_before_the_vote(page: Page, tmp_path: Path) -> None:
    """It shares one mark with the start of the election, which is earlier."""
    show(page, Timeline("a title", SHORT_FAILURE), tmp_path)
    page.evaluate("chart.show(210e6, 225e6); chart.draw()")
    star, vote = (
        page.locator(f"#chart .shape.{kind}").evaluate("shape => shape.getCTM().e")
        for kind in ("leader", "vote")
    )
    assert star >= vote


def test_markup_stays_text(page: Page, tmp_path: Path) -> None:
    """Names, messages and notes create no elements, in timelines and in scenes."""
    happened = [
        Event(1_000, MARKUP, "become_leader", MARKUP, 2, 7),
        Event(2_000, "b", "grant_vote", MARKUP, 2, 7, MARKUP),
        Event(2_500, MARKUP, "refuse_vote", MARKUP, 2, 7, "b"),
    ]
    details = Details(
        [Arrow(1_100, 2_000, "b", MARKUP, MessageKind.ENTRIES, (), MARKUP, MARKUP)],
        logs=[LogEnd(1_000, MARKUP, 1, 0, ((2, MARKUP),))],
    )
    for notes, place in (([], "#story"), ([Note(1_000, MARKUP, MARKUP, MARKUP)], "#steps")):
        show(
            page, Timeline(MARKUP, happened, notes=notes, comment=MARKUP, details=details), tmp_path
        )
        page.locator("#rows tr").first.click()
        for part in (place, "h1", "#summary", "#chart .message", "#logs", "#rows", "#details"):
            expect(page.locator(part).first).to_contain_text(MARKUP)
        expect(page.locator("img")).to_have_count(0)


def test_a_server_that_reads_its_data_is_not_empty(page: Page, tmp_path: Path) -> None:
    """It is starting until it has resumed, or has found no data."""
    happened = [
        Event(0, "a", "started", ""),
        Event(0, "b", "started", ""),
        Event(4_000_000, "b", "incarnation", ""),
        Event(5_000_000, "a", "recovered", ""),
        Event(9_000_000, "a", "resume", "", 2),
    ]
    show(page, Timeline("a title", happened), tmp_path)
    expect(page.locator("#chart .on").first).to_be_visible()
    labels = page.locator("#chart .on").all_text_contents()
    assert (labels.count("starting"), labels.count("empty")) == (2, 1)


def test_a_bound_and_a_command(page: Page, tmp_path: Path) -> None:
    """The flag has the bound. A command in a log line is code, or plain text in a tooltip."""
    happened = [
        Event(0, "a", "become_leader", "", 2),
        Event(1_000_000, "a", "crashed", "Run `why`.", is_earliest=True),
        Event(5_000_000, "b", "become_leader", "", 3),
    ]
    show(page, Timeline("a title", happened), tmp_path)
    page.click("#rows code")

    expect(page.locator(".flag")).to_have_text("No leader for up to 4 s")
    expect(page.locator("#details code")).to_have_text("why")
    assert "`" not in page.text_content("main")


def test_back_keeps_the_focus_at_the_first_step(page: Page, tmp_path: Path) -> None:
    notes = [Note(0, "first"), Note(212_000_000, "second")]
    show(page, Timeline("a title", SHORT_FAILURE, notes=notes), tmp_path)
    page.click("#next")

    page.press("#back", "Enter")

    page.wait_for_timeout(100)  # the browser moves the focus when it next draws
    assert page.is_disabled("#back")
    assert page.evaluate("document.activeElement.id") == "back"


def test_space_presses_the_focused_button_of_a_scene(page: Page, tmp_path: Path) -> None:
    simulate(page, tmp_path, "--scene", "election")
    page.focus("#projector")
    page.keyboard.press("Space")
    assert page.get_attribute("#projector", "aria-pressed") == "true"
    expect(page.locator("#step-number")).to_contain_text("Step 1 of")
