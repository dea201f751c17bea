"""The command that tries the mutants runs on a schedule. These tests keep it working."""

import re

from tests.suites.model import spin
from tests.suites.model.mutants import TEXT
from tests.suites.model.mutations import mutations_of, with_switches

SAMPLE = "inline f() { when (a > g(b) && (c || /* when (e) */ d)) skip done }"


def test_each_part_of_a_condition_is_changed() -> None:
    assert [one.name.removeprefix("f: ") for one in mutations_of(SAMPLE)] == [
        *("a > g(b) becomes true", "a > g(b) becomes false", "a > g(b) becomes >="),
        *("c becomes true", "c becomes false", "d becomes false"),
    ]


def test_a_switch_selects_one_mutation() -> None:
    switched = with_switches(SAMPLE, mutations_of(SAMPLE)[2:3])
    assert "when ((mutant == 0 -> (a >= g(b)) : (a > g(b))) && (c" in switched


def test_the_explained_mutants_still_exist() -> None:
    explained = re.findall(
        r"`([^`]+: [^`]+ becomes [^`]+)`", (spin.FOLDER / "README.md").read_text()
    )
    assert explained
    assert set(explained) <= {one.name for one in mutations_of(TEXT)}
