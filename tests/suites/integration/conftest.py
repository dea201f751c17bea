"""The longest files run first, so that all workers end at about the same time."""

from __future__ import annotations

import pytest

LONGEST = {
    *("test_released_tests.py", "test_soak.py", "test_histories.py", "test_long_times.py"),
    *("test_patroni.py", "test_rolling_updates.py", "test_host_guides.py"),
    *("test_buttons.py", "test_keys.py", "test_manual_scripts.py"),
}


def pytest_configure(config: pytest.Config) -> None:
    # Otherwise pytest-xdist orders the files by their number of tests.
    config.option.loadscopereorder = False


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    items.sort(key=lambda item: item.path.name not in LONGEST)
