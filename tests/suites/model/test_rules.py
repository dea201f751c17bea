"""Each rule is left out in turn, in the model and in the code."""

import pytest

from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.planted_bugs.planting import planted
from tests.suites.model.needed_rules import BUGS, NEEDED, NeededRule
from tests.suites.model.replay import ModelScript, script_of
from tests.suites.model.rules import WITHOUT
from tests.suites.model.spin import counterexample


@pytest.mark.parametrize("rule", NEEDED, ids=lambda rule: rule.name)
def test_a_counterexample_fails_only_with_the_bug(rule: NeededRule) -> None:
    """With the bug, the servers follow the model until a check stops them."""
    run = counterexample(rule.bounds, WITHOUT[rule.name], rule.violated)
    script = script_of(run, rule.bounds)
    print(script)
    with planted(BUGS[rule.bug]), pytest.raises(Violation) as caught:
        ModelScript(rules=False).run(script)
    assert caught.value.check == rule.check
    ModelScript(compares=False).run(script)
