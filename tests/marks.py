"""Marks for single cases of a test."""

import pytest


def thorough(*cases: object) -> list[object]:
    """Cases for `parametrize` that only `tox -m long` runs. A tuple has several arguments."""
    return [
        pytest.param(*(case if type(case) is tuple else (case,)), marks=pytest.mark.thorough)
        for case in cases
    ]
