"""Which commands import lazily."""

from unittest import mock

import pytest

from raftudp_shell.program import launcher
from raftudp_shell.program.program_arguments import separate


@pytest.mark.parametrize(
    ("line", "is_lazy"),
    [
        ("get a", True),
        ("--json status", True),
        ("status --live", False),
        ("watch", False),
        ("lease keep-alive 5f3a9c0e12b47d68", False),
        ("-c watch get a", False),
        ("", False),
    ],
)
def test_only_a_single_command_that_ends_by_itself_is_lazy(line: str, is_lazy: bool) -> None:
    """A program that runs for long could otherwise load files of a later installation."""
    with (
        mock.patch.object(launcher, "import_lazily") as import_lazily,
        mock.patch.object(launcher, "run_guarded"),
    ):
        launcher.launch(separate(line.split()), "raftudp")

    assert import_lazily.called is is_lazy
