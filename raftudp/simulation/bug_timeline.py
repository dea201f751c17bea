"""Builds the timeline that `raftudp simulate --plant BUG --timeline FILE` shows."""

from __future__ import annotations

from itertools import takewhile

from raftudp.simulation.checks.figure_3 import MEANINGS, PROTECTED_BY
from raftudp.simulation.checks.violations import Stuck, Violation
from raftudp.simulation.planted_bugs.planting import (
    Caught,
    Missed,
    PlantedBug,
    planted,
    run_planted_bug,
)
from raftudp.simulation.runner import run_world
from raftudp.simulation.schedules.scenes import BUG_SCENES, Scene
from raftudp.simulation.schedules.script import SEPARATOR, read_script
from raftudp.simulation.schedules.stage import SceneStage
from raftudp.simulation.world import World
from raftudp.timeline.page import Timeline


def has_timeline(bug: PlantedBug) -> bool:
    """Whether a bug can be shown as a timeline."""
    return bug.script is None or bool(bug.script_name or bug.timeline_settings)


def catch(bug: PlantedBug, first_seed: int) -> Caught | Missed:
    """Run the simulation with the planted bug until a check finds it. If the bug has a scripted
    scene, that scene is run.
    """
    if bug.name in BUG_SCENES:
        bug = bug._replace(script=BUG_SCENES[bug.name].play)
    elif bug.timeline_settings is not None:
        bug = bug._replace(script=None, settings=bug.timeline_settings)
    return run_planted_bug(bug, first_seed)


def bug_timeline(bug: PlantedBug, caught: Caught) -> tuple[Timeline, str]:
    """The timeline of a caught bug, and the sentences that say which property is broken."""
    with planted(bug):
        if bug.name in BUG_SCENES:
            return _of_scene(BUG_SCENES[bug.name])
        title = f"The planted bug {bug.name}"
        verdict = _verdict(caught)
        if bug.script_name:
            return _of_script(bug.script_name, caught, title), verdict
        world = World(bug.timeline_settings or bug.settings, caught.seed, keep_all_events=True)
        run_world(world)
    comment = f"Seed {caught.seed}. The run ends where the bug is caught. {verdict}"
    return world.timeline(title, comment), verdict


def _of_scene(scene: Scene) -> tuple[Timeline, str]:
    stage = scene.play(checks=0)
    assert stage.breach is not None, "the scene was written for this bug"
    name, _, fact = stage.breach
    verdict = f"{name} is broken."
    text = f"{fact}. {_promise(name)}"
    stage.explain(text, verdict)
    return stage.timeline(scene.title), f"{verdict} {text}"


def _of_script(name: str, caught: Caught, title: str) -> Timeline:
    """Run the named script up to the failing check, and return its timeline."""
    # Such a script has no explanations, so each command is a step.
    blocks = [block.partition(SEPARATOR)[0] for block in read_script(name).split("\n\n")]
    stage = SceneStage(caught.seed)
    lines = "\n".join(blocks).splitlines()
    first, *commands = (line for line in lines if line and line[0] not in "#>")
    comment = " ".join(line[2:] for line in takewhile(lambda line: line.startswith("#"), lines))

    try:
        stage.run(first)
        stage.explain(comment or title)
        for command in commands:
            if not command.startswith("expect"):
                stage.explain(f"The script says: {command}")
            stage.run(command)
    except (Violation, Stuck, AssertionError):
        stage.explain(_verdict(caught), "The bug is caught.")

    return stage.timeline(title)


def _verdict(caught: Caught) -> str:
    if caught.check not in PROTECTED_BY:
        return f"The check “{caught.check}” fails. It is about none of the properties of figure 3."
    name = PROTECTED_BY[caught.check]
    return f"The check “{caught.check}” fails, which protects {name}. {_promise(name)}"


def _promise(name: str) -> str:
    return f"Figure 3 of the Raft paper promises that {MEANINGS[name]}."
