"""Builds the timeline that `raftudp simulate --plant BUG --timeline FILE` shows."""

from raftudp.simulation.checks.figure_3 import MEANINGS
from raftudp.simulation.planted_bugs.planting import PlantedBug, planted
from raftudp.simulation.schedules.scenes import BUG_SCENES
from raftudp.timeline.page import Timeline


def bug_timeline(bug: PlantedBug) -> tuple[Timeline, str]:
    """The timeline of a bug's scene, and the sentences that say which property is broken."""
    scene = BUG_SCENES[bug.name]
    with planted(bug):
        stage = scene.play(checks=0)
    assert stage.breach is not None, "the scene was written for this bug"

    name, _, fact = stage.breach
    verdict = f"{name} is broken."
    text = f"{fact}. Figure 3 of the Raft paper promises that {MEANINGS[name]}."
    stage.explain(text, verdict)
    return stage.timeline(scene.title), f"{verdict} {text}"
