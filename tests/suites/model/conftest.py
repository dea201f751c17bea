"""The tests of this folder need Spin and a C compiler."""

import shutil

import pytest


@pytest.fixture(autouse=True)
def _programs() -> None:
    for program in ("spin", "gcc"):
        if shutil.which(program) is None:
            pytest.skip(f"{program} is not installed")
