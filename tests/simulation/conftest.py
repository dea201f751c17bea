"""One interpreter runs the tests of the simulator.

`test_determinism.py` runs with all of them. It shows that each one makes the same simulated run.
"""

from __future__ import annotations

from pathlib import Path

import pytest

WITH_EVERY_INTERPRETER = {"test_determinism.py", "test_command.py"}


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Mark the other tests of this folder as `thorough`."""
    for item in items:
        if (
            item.path.parent == Path(__file__).parent
            and item.path.name not in WITH_EVERY_INTERPRETER
        ):
            item.add_marker(pytest.mark.thorough)
