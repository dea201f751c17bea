"""Declares which exported names a test tries. test_completeness.py compares them with the lists."""

import inspect
import sys
from collections.abc import Callable
from functools import wraps
from types import CodeType
from typing import Any

import raftudp

Test = Callable[..., None]
TRIED: set[str | CodeType] = set()
"""Exported names, and the code of methods and properties. An inherited method counts once."""


def methods_of(name: str) -> dict[str, CodeType]:
    """The public methods and properties of an exported class."""
    exported = getattr(raftudp, name)
    if not inspect.isclass(exported):
        return {}

    found = {}
    for method in dir(exported):
        member = getattr(exported, method)
        function = inspect.unwrap(getattr(member, "fget", member))
        if not method.startswith("_") and hasattr(function, "__code__"):
            found[method] = function.__code__
    return found


def tries(*names: str, **methods: str) -> Callable[[Test], Test]:
    """`@tries("Written", Client="put get")`. The test must use each name, and call each method.

    With the fixture `client`, a class also stands for its twin for asyncio, such as `AsyncClient`.
    """

    def codes(*, is_async: bool) -> dict[CodeType, str]:
        found = {}
        for name, listed in methods.items():
            has_twin = is_async and f"Async{name}" in raftudp.__all__
            owner = f"Async{name}" if has_twin else name
            TRIED.add(owner)
            found |= {methods_of(owner)[one]: f"{owner}.{one}" for one in listed.split()}
        return found

    def decorate(test: Test) -> Test:
        assert set(names) <= set(test.__code__.co_names), f"{test.__name__} must use {names}"
        has_both = "client" in inspect.signature(test).parameters
        wanted = {False: codes(is_async=False), True: codes(is_async=has_both)}
        TRIED.update(names, *wanted.values())

        @wraps(test)
        def checked(**fixtures: Any) -> None:
            missing = dict(wanted[isinstance(fixtures.get("client"), raftudp.AsyncClient)])
            sys.setprofile(lambda frame, *_: missing.pop(frame.f_code, None))
            try:
                test(**fixtures)
            finally:
                sys.setprofile(None)
            assert not missing, f"the test did not call {sorted(missing.values())}"

        return checked

    return decorate
