"""What scenes and runs record for their pages is what happened in them."""

import pytest

from raftudp.core.consensus.vocabulary import Entry, EntryKind
from raftudp.core.store.commands import Command, Put
from raftudp.formats.encoding.records import encode_command
from raftudp.simulation.bug_timeline import bug_timeline
from raftudp.simulation.checks.figure_3 import LEADER_APPEND_ONLY, Figure3, ServerView
from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.pictures.labels import entry_text
from raftudp.simulation.pictures.links import Links
from raftudp.simulation.planted_bugs.planting import planted
from raftudp.simulation.planted_bugs.scene_bugs import SCENE_BUGS
from raftudp.simulation.schedules.scenes import BUG_SCENES, SCENES
from raftudp.simulation.settings import Fault, Settings
from raftudp.simulation.world import World
from raftudp.timeline.details import LogEnd, Mark
from raftudp.timeline.events import LaneRole
from raftudp.timeline.lanes import cuts, spans
from raftudp.timeline.page import Timeline
from tests.simulation.planted_bugs.all_bugs import find_planted_bug


def played(name: str) -> Timeline:
    return SCENES[name].play().timeline(name)


def logs_after(scene: Timeline, explanation: str) -> dict[str, LogEnd]:
    place = next(n for n, note in enumerate(scene.notes) if note.text.startswith(explanation))
    end_us = scene.notes[place + 1].at_us
    return {log.server: log for log in scene.details.logs if log.at_us <= end_us}


def test_figure_8() -> None:
    """A majority has x=1, no server ever commits it, and it is overwritten."""
    scene = played("figure-8")
    for explanation, expected in (("(c)", "ABC"), ("(d)", "A")):
        logs = logs_after(scene, explanation)
        assert [name for name in sorted(logs) if (2, "x=1") in logs[name].entries] == list(expected)
    for log in scene.details.logs:
        assert (2, "x=1") not in log.entries[: log.commit_index - log.first_index + 1]
    assert [cut[0] for cut in cuts(scene.events, scene.end_us)] == ["A", "E", "A"]


def test_a_lost_datagram_is_repaired() -> None:
    """Twice: a loss, a refusal of the next message, and the lost entry again."""
    arrows = [a for a in played("lost-datagram").details.arrows if "C" in (a.sender, a.receiver)]
    marked = [arrow for arrow in arrows if set(arrow.marks) - {Mark.ANSWER}]
    assert [arrow.marks[-1] for arrow in marked] == ["lost", "refusal", "again"] * 2
    assert "x=1" in marked[2].label and "z=3" in marked[5].label
    assert sum(arrow.text.endswith("It was refused.") for arrow in arrows) == 2
    assert marked[2].text.endswith("It was answered.")


def test_only_the_lost_piece_is_sent_again() -> None:
    """Each piece has its own arrow, and the report of the first one is its answer."""
    arrows = [a for a in played("large-entry").details.arrows if "B" in (a.sender, a.receiver)]
    assert [arrow.label for arrow in arrows if "of entry 5" in arrow.label] == [
        "piece 1/2 of entry 5",
        "piece 2/2 of entry 5",
        "I have piece 1 of entry 5",
        "again: piece 2/2 of entry 5",
    ]
    assert [arrow.text.rpartition(". ")[2] for arrow in arrows[:2]] == [
        "It was answered.",
        "It was lost.",
    ]


def test_only_the_timer_of_the_candidate_runs_out() -> None:
    """It does so when the pre-vote begins. The leader has no such timer."""
    scene = played("election")
    ramps = [ramp for ramp in scene.details.ramps if ramp.from_us >= scene.notes[0].at_us]
    began = [event for event in scene.events if event.name == "pre_campaign"][-1]
    assert [(r.server, r.to_us) for r in ramps if r.to_percent == 100] == [("B", began.at_us)]
    assert {ramp.server for ramp in ramps} == {"B", "C"}


def test_a_replica_without_data_has_no_vote() -> None:
    """Its lane says so until it is a member again."""
    scene = played("lost-data")
    lane = [s for s in spans(scene.events, scene.end_us) if s.server == "C"]
    roles = [span.role for span in lane if span.to_us > scene.notes[0].at_us]
    assert roles[:3] == [LaneRole.FOLLOWER, LaneRole.DOWN, LaneRole.STARTING]
    assert set(roles[3:-1]) == {LaneRole.JOINING} and roles[-1] == LaneRole.FOLLOWER


@pytest.mark.parametrize("bug", BUG_SCENES)
def test_without_its_bug_a_scene_breaks_nothing(bug: str) -> None:
    """So it is the missing rule that breaks the property, and not the script."""
    assert BUG_SCENES[bug].play(checks=0).breach is None


@pytest.mark.parametrize("name", BUG_SCENES)
def test_the_scene_of_a_bug_ends_with_the_broken_property(name: str) -> None:
    shown, _ = bug_timeline(SCENE_BUGS[name])
    assert (shown.notes[-1].verdict or "").endswith(" is broken.")


def test_a_leader_that_removes_an_entry() -> None:
    """No planted bug breaks this property first."""
    figure_3 = Figure3()
    entry = Entry(2, EntryKind.NOOP, b"")
    assert figure_3.breach({"A": ServerView(2, True, [entry], 0)}) is None
    assert figure_3.breach({"A": ServerView(2, True, [], 0)}).name == LEADER_APPEND_ONLY


@pytest.mark.parametrize(
    ("cut", "expected"),
    [
        ({"ab", "ac"}, {"a": "cut_off"}),
        ({"ba", "ca"}, {"a": "cut_off"}),
        ({"bc"}, {"b": "link_cut", "c": "link_cut"}),
    ],
)
def test_who_is_cut_off(cut: set[str], expected: dict[str, str]) -> None:
    """One direction is enough. A server that still reaches a majority only lacks a link."""
    links = Links()
    assert {
        e.server: e.name for e in links.changes(0, "abc", lambda a, b: a + b in cut)
    } == expected
    healed = links.changes(1, "abc", lambda *_: False)
    assert {event.server: event.name for event in healed} == dict.fromkeys(expected, "healed")


@pytest.mark.parametrize(
    ("data", "text"),
    [
        (encode_command(Command(bytes(16), 1, 1, 1, Put(b"x", b"1"))), "x=1"),
        (
            encode_command(Command(bytes(16), 1, 1, 1, Put(b"k", b"\xff" * 99))),
            r"k=\xff\xff\xff\…",
        ),
        (b"x=1   ", "x=1"),
        (b"\0\xff", "part"),
    ],
)
def test_what_an_entry_says(data: bytes, text: str) -> None:
    """Any bytes give a short text."""
    assert entry_text(Entry(1, EntryKind.COMMAND, data)) == text


def test_a_recorded_run() -> None:
    """Recording changes nothing. Servers that are cut off or paused don't look like the others."""
    settings = Settings(seconds=4, rate=5, faults=(Fault.PARTITIONS, Fault.PAUSES))
    seen: set[str] = set()
    for seed in range(20):
        world = World(settings, seed, keep_all_events=True)
        assert world.run().digest == World(settings, seed).run().digest
        run = world.timeline("", "")
        assert all(arrow.sent_us < arrow.ended_us for arrow in run.details.arrows)
        assert {span.role for span in spans(run.events, 10**9) if span.to_us == 10**9} <= {
            LaneRole.FOLLOWER,
            "leader",
        }
        seen |= {event.name for event in run.events}
        seen |= {mark for arrow in run.details.arrows for mark in arrow.marks}
        if seen >= {"cut_off", "healed", "paused", "resumed", "lost", "answer"}:
            return
    pytest.fail(f"only {sorted(seen)} were recorded")


def test_the_step_that_breaks_a_rule_is_drawn() -> None:
    """The check ends the run before the step has any effect."""
    bug = find_planted_bug("half-is-a-quorum")
    world = World(bug.settings, 0, keep_all_events=True)
    with planted(bug), pytest.raises(Violation):
        world.run()

    shown = world.timeline("A violation", "")
    (broken,) = (event for event in shown.events if event.name == "broken")
    own = [event.name for event in shown.events if event[:2] == broken[:2]]
    assert "become_leader" in own
