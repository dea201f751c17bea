"""Each option and variable that takes seconds also takes units."""

from unittest.mock import ANY, Mock

import click
import pytest
from click.testing import CliRunner

from raftudp.common.program import Duration
from raftudp_shell.program import shell_program
from tests.suites.released.names import COMMANDS


def takes_seconds(option: click.Parameter) -> bool:
    if option.metavar in ("SECONDS", "DURATION"):
        return True
    return option.opts[0].endswith(("seconds", "timeout", "time-limit", "ttl"))


# A replica checks its own settings: see tests/server/runtime/test_configuration.py.
OPTIONS = {
    f"{name} {option.opts[0]}": option
    for name, command in COMMANDS.items()
    for option in command.params
    if takes_seconds(option) and name != "raftudp serve"
}


def seconds_of(name: str, *words: str, variable: str | None = None) -> object:
    """The value that a command gets for its option `name`, or the exit status of a refusal."""
    option = OPTIONS[name]
    received = []
    command = click.Command("x", params=[option], callback=lambda **all_: received.append(all_))

    arguments = [f"{option.opts[0]}={word}" for word in words]
    result = CliRunner().invoke(command, arguments, env={option.envvar: variable})
    if result.exit_code:
        return f"status {result.exit_code}"
    return received[0][option.name]


@pytest.mark.parametrize("name", ["--ttl", "--wait"])
def test_the_help_of_lock_names_units_and_no_range(name: str) -> None:
    context = click.Context(COMMANDS["raftudp lock"])
    _, text = OPTIONS[f"raftudp lock {name}"].get_help_record(context)
    assert "Units work too" in text and "<=" not in text


@pytest.mark.parametrize("name", OPTIONS)
def test_an_option_and_its_variable_take_units(name: str) -> None:
    assert seconds_of(name, "90") == 90
    assert seconds_of(name, "1m30s") == 90
    assert seconds_of(name, variable="5000ms") == 5

    for wrong in ("5x", "-1", "nan", "inf"):
        assert seconds_of(name, wrong) == "status 2"


@pytest.mark.parametrize(
    ("name", "lowest", "highest", "refused"),
    [
        ("raftudp-shell --timeout", 0.001, 3_600, ("0", "0s", "1h1s")),
        ("raftudp lock --ttl", 1, 31_536_000, ("999ms", "400d")),
        ("raftudp lock --wait", 0, 1e9, ("1000000001",)),
        ("raftudp benchmark --seconds", 0.1, 3_600, ("99ms", "61m")),
        ("raftudp offsite-backup --repository-timeout", 1, 86_400, ("0", "1.5", "1d1s")),
        ("raftudp simulate --seconds", 1, 3_600, ("0", "1500ms", "61m")),
        ("raftudp simulate --time-limit", 1, 10**12, ("0", "1.5")),
    ],
)
def test_the_limits_apply_with_and_without_units(
    name: str, lowest: float, highest: float, refused: tuple[str, ...]
) -> None:
    assert seconds_of(name, str(lowest)) == lowest
    assert seconds_of(name, str(highest)) == highest

    for wrong in refused:
        assert seconds_of(name, wrong) == "status 2"


@pytest.mark.parametrize(("text", "seconds"), [("5m", 300), ("500ms", 0.5), ("7", 7)])
def test_a_single_command_takes_units(
    monkeypatch: pytest.MonkeyPatch, text: str, seconds: float
) -> None:
    connect = Mock()
    monkeypatch.setattr(shell_program, "connect", connect)
    monkeypatch.setattr(shell_program, "run_connected", Mock(return_value=0))
    words = ["--servers", "127.0.0.1:1", "--timeout", text, "get", "a"]

    with pytest.raises(SystemExit):
        shell_program.main.main(words)

    connect.assert_called_once_with(ANY, seconds)


def test_whole_seconds_are_an_integer() -> None:
    """The simulator counts them with `range`, and prints them in the command for a replay."""
    seconds = Duration(1, is_whole=True).convert("1.1h", None, None)

    assert repr(seconds) == "3960"
