"""Settings for all tests: no test fails because the machine is busy.

A plain `tox` tries few examples of each property (`--hypothesis-profile few`), and leaves out tests
marked `thorough` or `release`. tests/README.md says what runs when.
"""

import asyncio
import inspect
import pkgutil
import signal
import sys
from collections.abc import Generator, Iterator
from typing import Any

import pytest
import structlog
from hypothesis import HealthCheck, settings

import tests
from raftudp.client.connection import pytest_run
from raftudp.common.connection import TEST_SERVERS
from tests import fast_collection, skip_check
from tests.machine import workers_maximum
from tests.sleep_check import recorded_sleeps

# A failed `assert` in any support module shows its values, as it does in a test file. A name also
# covers the modules below it. Modules that are already imported can't be rewritten.
_names = (module.name for module in pkgutil.iter_modules(tests.__path__, "tests."))
pytest.register_assert_rewrite(*(name for name in _names if name not in sys.modules))

# A shell lets its background jobs ignore Ctrl-C, and all their processes inherit that. Tests that
# press Ctrl-C in a process of their own would wait for ever. `nohup` does the same with SIGHUP.
for number, handler in (
    (signal.SIGINT, signal.default_int_handler),
    (signal.SIGQUIT, signal.SIG_DFL),
    (signal.SIGHUP, lambda *_: None),  # processes do not inherit a handler
):
    if signal.getsignal(number) is signal.SIG_IGN:
        signal.signal(number, handler)

# Examples come from a fixed seed. `--hypothesis-profile random` searches for new ones.
unhurried = settings(deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.register_profile("unhurried", unhurried, derandomize=True)
settings.register_profile("few", unhurried, derandomize=True, max_examples=15)
settings.register_profile("random", unhurried, derandomize=False)
settings.load_profile("unhurried")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addini(
        "default_marks",
        "the expression for `-m` if the command line has neither `-m` nor a path",
        default="not release",
    )


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(fast_collection)
    config.pluginmanager.register(skip_check)
    # In `addopts`, this would also remove tests from the stages that name their files.
    if config.args_source is not pytest.Config.ArgsSource.ARGS and not config.option.markexpr:
        config.option.markexpr = config.getini("default_marks")


@pytest.hookimpl(wrapper=True, optionalhook=True)
def pytest_xdist_auto_num_workers() -> Generator[None, int, int]:
    """One worker more than there are processors, because some tests wait for real processes.

    In a container, `--numprocesses auto` alone would count the processors of the host.
    """
    processors = yield
    return min(processors + 1, workers_maximum())


@pytest.fixture(scope="module", autouse=True)
def own_state_directory(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """No test finds the developer's cluster, or the `raftudp up` of a test that runs beside it."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_STATE_HOME", str(tmp_path_factory.mktemp("state")))
        yield


@pytest.fixture(scope="module", autouse=True)
def _plugin_only_where_named(request: pytest.FixtureRequest) -> Iterator[None]:
    """One file loads `raftudp.testing` for the whole run. In the other files, a `Client()` or a
    child process must still reach the cluster of the environment or of `raftudp up`.
    """
    with pytest.MonkeyPatch.context() as patch:
        if "raftudp.testing" not in getattr(request.module, "pytest_plugins", ()):
            patch.setattr(pytest_run, "runs", [])
            patch.delenv(TEST_SERVERS, raising=False)
        yield


@pytest.hookimpl(wrapper=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> Generator[None, object, object]:
    """An async test runs in a new event loop."""
    test = pyfuncitem.obj
    if inspect.iscoroutinefunction(test):
        pyfuncitem.obj = lambda **arguments: asyncio.run(test(**arguments))
    return (yield)


@pytest.hookimpl(trylast=True)
def pytest_runtest_teardown() -> None:
    """A command that a test runs in this process does not change the logging of later tests."""
    structlog.reset_defaults()


@pytest.fixture(autouse=True)
def _unit_tests_do_not_sleep(request: pytest.FixtureRequest) -> Iterator[None]:
    if request.module.__name__.startswith("tests.suites."):
        yield
        return
    with recorded_sleeps() as sleeps:
        yield
    assert not sleeps, "give this test a clock, or move it to tests/suites/real_time"


@pytest.fixture
def done() -> Iterator[Any]:
    """Returns the result of a call of either client."""

    async def awaited(result: Any) -> Any:
        return await result

    with asyncio.Runner() as runner:
        yield lambda result: runner.run(awaited(result)) if inspect.isawaitable(result) else result
