"""Scripts and other schedules pass with the current rules, and show the planted bugs that they are
meant for. See raftudp/simulation/schedules/README.md#tests.
"""

import os
from collections.abc import Callable
from pathlib import Path

import pytest

from raftudp.simulation.checks.membership_rules import MembershipChecks
from raftudp.simulation.checks.violations import Stuck, Violation
from raftudp.simulation.planted_bugs.planting import Caught, PlantedBug, planted, run_planted_bug
from raftudp.simulation.schedules.scenes import BUG_SCENES, SCENES
from raftudp.simulation.schedules.script import SCRIPTS as SCENE_SCRIPTS
from raftudp.simulation.schedules.script import SEPARATOR, Script
from tests.simulation.planted_bugs import long_time_bugs
from tests.simulation.planted_bugs.all_bugs import all_planted_bugs, find_planted_bug
from tests.simulation.schedules import restore_schedules, service_schedules
from tests.simulation.schedules.text_schedules import SCRIPTS, schedule

SCENARIOS = Path(__file__).with_name("scenarios")
SCRIPT_FILES = [*SCRIPTS.iterdir(), *SCENE_SCRIPTS.iterdir()]
WITH_OUTPUT = sorted(
    [*SCENARIOS.iterdir(), *(p for p in SCRIPT_FILES if SEPARATOR in p.read_text())]
)
SCHEDULED_BUGS = [
    bug
    for bug in all_planted_bugs()
    if bug.script
    and bug.script.__module__
    not in (restore_schedules.__name__, service_schedules.__name__, long_time_bugs.__name__)
]
"""Those of restores, the service and long times are slow, and have their own test files."""
SCHEDULES: dict[str, Callable[[int], object]] = {
    **{path.stem: schedule(path.stem) for path in sorted(SCRIPTS.iterdir())},
    **{scene.script: scene.play for scene in (*SCENES.values(), *BUG_SCENES.values())},
    **{b.script.__name__: b.script for b in SCHEDULED_BUGS if b.script.__name__ != "<lambda>"},
}
ALSO_FOUND_BY = {
    "outdated-log-gets-votes": "long_log_with_an_older_term",
    "read-unconfirmed": "read_from_a_deposed_leader",
    "read-before-own-term-commit": "read_before_the_first_commit",
    "counted-by-name": "vote_of_a_replaced_instance",
    "prior-term-commit": "figure_8",
    "consistency-unchecked": "bug_no_check",
    "conflict-kept": "figure_8",
}
"""Bugs that test_every_bug.py finds by random runs, or by another script."""


@pytest.mark.parametrize("path", WITH_OUTPUT, ids=lambda path: path.stem)
def test_a_script_has_its_recorded_output(path: Path) -> None:
    """The output must be the same, line by line. All safety checks run on the way."""
    seen = Script().run(path.read_text())
    if os.environ.get("REWRITE_SCENARIOS"):
        path.write_text(seen)
    assert seen == path.read_text()


def test_a_wrong_recorded_output_is_not_repeated() -> None:
    """The output comes from the servers, not from the file."""
    text = "servers a\ncreate\n----\nb Bind (term 1, index 1)\n"
    assert Script().run(text) == text.replace("b Bind", "a Bind")


@pytest.mark.parametrize(
    ("line", "error", "message"),
    [
        ("expect a,b term=2 leads=yes", Violation, "script: b has leads=no"),
        ("expect a commit=4 else stuck", Stuck, "a has commit=3"),
        ("until b leads=yes: settle", Violation, "does not end"),
        ("hold x\nrelease x", Violation, "no message is held"),
    ],
)
def test_a_wrong_expectation_stops_a_script(
    line: str, error: type[Exception], message: str
) -> None:
    """A script must not pass when its sequence no longer happens."""
    with pytest.raises(error, match=message):
        Script().run(f"cluster a b\n{line}")


@pytest.mark.parametrize("name", SCHEDULES)
@pytest.mark.parametrize(
    "seed", [0, *(pytest.param(seed, marks=pytest.mark.release) for seed in range(1, 10))]
)
def test_schedules_pass_with_the_current_rules(name: str, seed: int) -> None:
    """The schedule ends as described and without a violation, with any seed."""
    SCHEDULES[name](seed)


@pytest.mark.parametrize(("name", "script"), ALSO_FOUND_BY.items())
def test_further_schedules_find_a_planted_bug(name: str, script: str) -> None:
    bug = find_planted_bug(name)._replace(script=SCHEDULES[script])
    assert isinstance(run_planted_bug(bug, 1, 1), Caught)


@pytest.mark.release
@pytest.mark.parametrize("bug", SCHEDULED_BUGS, ids=lambda bug: bug.name)
def test_schedules_find_their_planted_bugs_with_another_seed(bug: PlantedBug) -> None:
    """An intended check stops the first run. test_every_bug.py begins with seed 0."""
    assert isinstance(run_planted_bug(bug, 1, 1), Caught)


@pytest.mark.parametrize(
    ("path", "name", "checks"),
    [
        (SCRIPTS / "replacement_in_one_step.txt", "one-step-swap", "leader completeness"),
        (
            SCENARIOS / "change_before_an_own_term_commit.txt",
            "change-before-own-term-commit",
            "leader completeness",
        ),
        (SCENARIOS / "count_by_name.txt", "counted-by-name", "commitment|election|leader compl"),
    ],
)
def test_a_broken_membership_rule_loses_a_committed_entry(
    path: Path, name: str, checks: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Without the checks of memberships, the script shows the consequence of the bug."""
    monkeypatch.setattr(MembershipChecks, "check_committed", lambda *_: None)
    with planted(find_planted_bug(name)), pytest.raises(Violation, match=f"^({checks})"):
        Script(rules=0).run(path.read_text())


def test_a_commit_after_the_next_election_is_checked(monkeypatch: pytest.MonkeyPatch) -> None:
    """B has all committed entries when it is elected. Then A commits another one."""
    script = "cluster A B C\nelection B C\ndrop\nwipe C\nrepeat 5: tick A; settle A C"
    Script(rules=0).run(script)
    monkeypatch.setattr(MembershipChecks, "check_committed", lambda *_: None)
    with planted(find_planted_bug("one-step-swap")), pytest.raises(Violation) as caught:
        Script(rules=0).run(script)
    assert caught.value.check == "leader completeness"


@pytest.mark.parametrize(
    ("scene", "terms"), [("figure-8", "1,2,2,2,3,5"), ("figure-8e", "1,2,2,2,2,4")]
)
def test_figure_8_ends_with_equal_logs(scene: str, terms: str) -> None:
    """Section 5.4.2: with an entry of term 4 on a majority the old entry stays (e). Without one, it
    is overwritten on all servers (d).
    """
    stage = SCENES[scene].play()
    stage.run("heal\nadvance 3000")
    assert {",".join(map(str, stage.cluster.terms(name)[:6])) for name in "ABCDE"} == {terms}
