"""The error that ends a replica reaches the person who started it."""

import os
import sys
from types import SimpleNamespace

import pytest

from raftudp.errors import ConfigurationError
from raftudp.server.runtime.log import final_error


@pytest.mark.parametrize(
    ("terminals", "log_format", "is_logged", "is_printed"),
    [
        ((1, 2), None, False, True),
        ((1, 2), "json", True, False),
        ((2,), None, True, True),
        ((), None, True, False),
    ],
    ids=["terminal", "JSON at a terminal", "log in a file", "service"],
)
def test_a_terminal_shows_the_error_once(
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    terminals: tuple[int, ...],
    log_format: str | None,
    is_logged: bool,
    is_printed: bool,
) -> None:
    """`terminals` are the descriptors of standard output and standard error, if they are one."""
    logged: list[object] = []
    telemetry = SimpleNamespace(subject="ss-0", log_event=lambda *_, why, **__: logged.append(why))
    with monkeypatch.context() as patch:
        patch.setattr(final_error, "configure_logging", lambda *_: None)
        patch.setattr(final_error, "Telemetry", lambda _: telemetry)
        patch.setattr(sys, "__stdout__", SimpleNamespace(isatty=lambda: 1 in terminals))
        patch.setattr(os, "isatty", terminals.__contains__)
        final_error.report(ConfigurationError("one\ntwo"), {"log_format": log_format})
    assert logged == (["one", "two"] if is_logged else [])
    printed = "raftudp serve: one\nraftudp serve: two\n" if is_printed else ""
    assert capsys.readouterr().err == printed
