"""Complete searches. README.md has their bounds."""

import pytest

from tests.suites.model import spin
from tests.suites.model.needed_rules import NEEDED, NEEDED_BY_CONFIRMED_READS
from tests.suites.model.rules import WITHOUT
from tests.suites.model.searches import RECOVERY, SEARCHES
from tests.suites.model.spin import Bounds, SearchError, search

SMALL = Bounds(spares="C", losses=1, removable="AB")
NOT_NEEDED = {
    "VACANT_COUNTS": Bounds(members=4, spares="D", twins=True, candidates="B", commands=False),
    "ONLY_MEMBERS_CAMPAIGN": SMALL,
    "LEADER_STAYS": SMALL,
    "RECOVERY_RAISES_TERM": RECOVERY,
}


@pytest.mark.release
@pytest.mark.parametrize("name", SEARCHES)
def test_all_properties_hold(name: str) -> None:
    bounds, wanted = SEARCHES[name]
    states, reached = search(bounds)
    print(f"{states:,} states")
    assert wanted <= reached


@pytest.mark.release
@pytest.mark.parametrize("rule", NOT_NEEDED)
def test_the_properties_hold_without_a_rule_that_has_another_purpose(rule: str) -> None:
    print(f"{search(NOT_NEEDED[rule], WITHOUT[rule]).states:,} states")


@pytest.mark.release
@pytest.mark.parametrize("rule", NEEDED_BY_CONFIRMED_READS)
def test_a_confirmed_read_is_stale_without_a_part_of_its_rule(rule: str) -> None:
    with pytest.raises(SearchError, match=r"^The model violates READS_ARE_CURRENT\.") as caught:
        search(NEEDED_BY_CONFIRMED_READS[rule], WITHOUT[rule])
    print(caught.value)


def test_each_rule_is_left_out_and_described() -> None:
    assert set(WITHOUT) == {
        *NOT_NEEDED,
        *NEEDED_BY_CONFIRMED_READS,
        *(rule.name for rule in NEEDED),
    }
    readme = (spin.FOLDER / "README.md").read_text()
    assert not [rule for rule in WITHOUT if f"| `{rule}` " not in readme]


def includes(large: Bounds, small: Bounds) -> bool:
    return large.members == small.members and all(
        set(less) <= set(more) if isinstance(more, str) else less <= more
        for more, less in zip(large._asdict().values(), small._asdict().values(), strict=True)
    )


def test_each_counterexample_is_within_a_complete_search() -> None:
    """Otherwise the searches could pass only because they are too small to need the rule."""
    searched = [bounds for bounds, _ in SEARCHES.values()]
    needed = {rule.name: rule.bounds for rule in NEEDED} | NEEDED_BY_CONFIRMED_READS
    for name, bounds in needed.items():
        assert any(includes(one, bounds) for one in searched), name


@pytest.mark.release
def test_the_skipped_steps_lead_to_no_further_state() -> None:
    bounds, _ = SEARCHES["return"]
    assert search(bounds._replace(tries_all=True)) == search(bounds)


@pytest.mark.release
@pytest.mark.parametrize(
    ("name", "rule"), [("four", "OWN_TERM_FIRST"), ("long-logs", "LATER_TERM_WINS")]
)
def test_a_wrong_model_fails_with_the_violated_property(name: str, rule: str) -> None:
    with pytest.raises(SearchError, match=r"^The model violates LEADER_COMPLETENESS\."):
        search(SEARCHES[name][0], WITHOUT[rule])


def test_an_edit_that_does_not_fit_the_model_is_an_error() -> None:
    with pytest.raises(ValueError, match="0 times"):
        search(Bounds(), [("no such text", "")])


@pytest.mark.release
def test_an_incomplete_search_is_an_error(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(spin, "MEMORY_MB_MAXIMUM", 10)
    with pytest.raises(SearchError, match="MEMLIM"):
        search(SEARCHES["return"][0])
