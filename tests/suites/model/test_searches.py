"""Complete searches. README.md has their bounds and their numbers of states."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.suites.model import spin
from tests.suites.model.long_searches import LONG_SEARCHES
from tests.suites.model.spin import Bounds, SearchError, search
from tests.suites.model.test_rules import NEEDED

FOLDER = Path(__file__).parent
README = (FOLDER / "README.md").read_text()
CHANGES = {"CHANGE_UNDONE", "ELECTION_AFTER_CHANGE"}
RECOVERY = Bounds(spares="C", entries=1, losses=2, recovers=True)

SEARCHES: dict[str, tuple[Bounds, set[str]]] = {
    "elections": (Bounds(terms=4, candidates="AB", losses=1), set()),
    "disks": (Bounds(losses=1, slow_disk=True, followers_commit=True), set()),
    "return": (Bounds(spares="C", entries=3, losses=1), {"VACATE", "FILL", *CHANGES}),
    "twins": (
        Bounds(spares="A", twins=True, followers_commit=True, removable="B"),
        {"VACATE", "REMOVE"},
    ),
    "vacated": (Bounds(spares="C", twins=True, followers_commit=True), {"VACATE", "FILL"}),
    "growth": (
        Bounds(members=2, new_names=1, entries=3, losses=1, removable="ABC"),
        {"ADD", "REMOVE", *CHANGES},
    ),
    "four": (Bounds(members=4, terms=3, removable="AB", candidates="AB"), {"REMOVE", *CHANGES}),
    "recovery": (RECOVERY._replace(terms=3), {"NEW_EPOCH", "ADD_IN_NEW_EPOCH"}),
    "alone": (Bounds(members=1, new_names=2, entries=3, followers_commit=True), {"ADD"}),
    "shrinking": (Bounds(removable="ABC"), {"REMOVE"}),
    "split-votes": (Bounds(members=4), set()),
    "epochs": (Bounds(terms=3, entries=1, recovers=True, followers_commit=True), {"NEW_EPOCH"}),
}
"""With what each one must reach."""

SMALL = Bounds(spares="C", losses=1, removable="AB")
NOT_NEEDED = {
    "VACANT_COUNTS": Bounds(members=4, spares="D", twins=True, candidates="B", commands=False),
    "ONLY_MEMBERS_CAMPAIGN": SMALL,
    "LEADER_STAYS": SMALL,
    "RECOVERY_RAISES_TERM": RECOVERY,
}


def is_documented(name: str, states: int) -> bool:
    return bool(re.search(rf"^\| `{name}` .*\| {states:,} \|", README, re.MULTILINE))


@pytest.mark.parametrize("name", SEARCHES)
def test_all_properties_hold(name: str) -> None:
    bounds, wanted = SEARCHES[name]
    states, reached = search(bounds)
    assert wanted <= reached
    assert is_documented(name, states), f"README.md must say {states:,} states for {name}"


@pytest.mark.parametrize("rule", NOT_NEEDED)
def test_the_properties_hold_without_a_rule_that_has_another_purpose(rule: str) -> None:
    states, _ = search(NOT_NEEDED[rule], without=rule, optimises=False)
    assert is_documented(rule, states), f"README.md must say {states:,} states for {rule}"


def test_each_rule_is_left_out_and_described() -> None:
    model = "".join(source.read_text() for source in FOLDER.glob("*.pml"))
    rules = set(re.findall(r"RULE\(([A-Z_]+)\)", model))
    assert rules == {*NOT_NEEDED, *(rule.name for rule in NEEDED)}
    assert all(f"| `{rule}` " in README for rule in rules)


def includes(large: Bounds, small: Bounds) -> bool:
    return large.members == small.members and all(
        set(str(less)) <= set(more) if isinstance(more, str) else int(less) <= more
        for more, less in zip(large, small, strict=True)
    )


def test_each_counterexample_is_within_a_complete_search() -> None:
    """Otherwise the searches could pass only because they are too small to need the rule."""
    searched = [*(bounds for bounds, _ in SEARCHES.values()), *LONG_SEARCHES.values()]
    assert not [r.name for r in NEEDED if not any(includes(one, r.bounds) for one in searched)]


def test_the_skipped_steps_lead_to_no_further_state() -> None:
    states, _ = search(SEARCHES["return"][0], optimises=False, tries_all=True)
    assert is_documented("return", states)


def test_a_search_reports_a_violation() -> None:
    with pytest.raises(SearchError, match="violated LEADER_COMPLETENESS"):
        search(SEARCHES["four"][0], without="OWN_TERM_FIRST", optimises=False)


def test_an_incomplete_search_is_an_error(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(spin, "MEMORY_MB_MAXIMUM", 34)
    with pytest.raises(SearchError, match="MEMLIM"):
        search(SEARCHES["return"][0], optimises=False)
