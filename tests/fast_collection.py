"""Shortens the collection of tests, and keeps its objects away from the garbage collector."""

import gc
from collections.abc import Generator

import pytest


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Modules and tests live until the end. Otherwise each full garbage collection scans them."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.collect()
        gc.freeze()
        gc.enable()


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(
    collector: pytest.Collector,
) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    """Every second worker imports the files of a folder backwards, and uses the others' bytecode.

    In a new clone, all workers would otherwise compile the same file at the same time.
    """
    report = yield
    if _is_odd_worker(collector.config) and isinstance(collector, pytest.Directory):
        report.result.reverse()
    return report


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """pytest-xdist needs the same order in all workers. The order of the arguments stays."""
    if hasattr(config, "workerinput"):
        given = [config.invocation_params.dir / one.partition("::")[0] for one in config.args]
        places = {
            path: ([not path.is_relative_to(one) for one in given], path.parts)
            for path in {item.path for item in items}
        }
        items.sort(key=lambda item: places[item.path])


def _is_odd_worker(config: pytest.Config) -> bool:
    return hasattr(config, "workerinput") and int(config.workerinput["workerid"][-1]) % 2 == 1
