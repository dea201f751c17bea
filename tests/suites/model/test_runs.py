"""In random runs of the model, the real servers have the same state after each step."""

from collections import Counter

import pytest

from raftudp.core.consensus.state import State
from raftudp.core.consensus.trace import Action
from raftudp.simulation.planted_bugs.planting import planted
from tests.suites.model.needed_rules import BUGS
from tests.suites.model.replay import Difference, ModelScript, script_of
from tests.suites.model.searches import RUNS, SEEDS
from tests.suites.model.spin import random_run


@pytest.mark.parametrize("name", RUNS)
def test_the_code_follows_the_model(name: str) -> None:
    bounds, wanted = RUNS[name]
    actions: Counter[Action] = Counter()
    steps = 0
    for seed in range(1, SEEDS + 1):
        text = script_of(random_run(bounds, seed), bounds)
        script = ModelScript()
        lines = text.splitlines()
        for number, line in enumerate(lines, 1):
            try:
                script.run(line)
            except Exception as error:
                error.add_note("\n".join([f"seed {seed}:", *lines[:number]]))
                raise
        steps += lines.count("compare")
        actions.update(event.action for _, step in script.cluster.history for event in step.trace)
    print(steps, "steps:", {action.name: count for action, count in actions.items()})
    assert wanted <= set(actions)


@pytest.mark.release
def test_code_that_allows_more_than_the_model_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    # A replay acknowledges a membership only to commit it, so this condition would hide the bug.
    monkeypatch.setattr(State, "knows_membership", lambda *_: True)
    bounds, _ = RUNS["resizing"]
    scripts = (script_of(random_run(bounds, seed), bounds) for seed in range(1, 50))

    with planted(BUGS["overlapping-changes"]), pytest.raises(Difference):
        all(ModelScript(rules=False).run(script) for script in scripts)
