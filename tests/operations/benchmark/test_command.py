"""`raftudp benchmark` refuses what can't be measured, before it sends anything."""

import pytest
from click.testing import CliRunner, Result

from raftudp.cli.benchmark import benchmark

SERVERS = ("--servers", "127.0.0.1:1")


def run(*arguments: str, environment: dict[str, str] | None = None) -> Result:
    return CliRunner().invoke(benchmark, arguments, env=environment)


@pytest.mark.parametrize(
    ("arguments", "says"),
    [
        ((), "Missing option '--servers'"),
        (("--servers", "nowhere"), "'nowhere' is not HOST:PORT"),
        ((*SERVERS, "--outstanding", "1,many"), "'1,many' is not a list of whole numbers"),
        ((*SERVERS, "--outstanding", ","), "',' is not a list of whole numbers"),
        ((*SERVERS, "--outstanding", "0"), "each number must be from 1 to 65536"),
        ((*SERVERS, "--outstanding", "65537"), "each number must be from 1 to 65536"),
        ((*SERVERS, "--outstanding", ",".join(["1"] * 65)), "at most 64 numbers"),
        (
            (*SERVERS, "--clients", "2", "--outstanding", "4,1"),
            "--outstanding 1 is less than --clients 2",
        ),
        ((*SERVERS, "--clients", "0"), "not in the range"),
        ((*SERVERS, "--seconds", "0"), "not in the range"),
        ((*SERVERS, "--key-bytes", "4097"), "not in the range"),
        ((*SERVERS, "--value-bytes", "1572865"), "not in the range"),
        ((*SERVERS, "--read-share", "1.1"), "not in the range"),
        ((*SERVERS, "--key-bytes", "1", "--keys", "11"), "choose --keys 10 or fewer"),
        ((*SERVERS, "--key-file", "/nowhere/key"), "the key file /nowhere/key can't be read"),
    ],
)
def test_wrong_settings_are_told_in_a_line(arguments: tuple[str, ...], says: str) -> None:
    """Exit status 2, and what to do about it."""
    result = run(*arguments)
    assert result.exit_code == 2
    assert says in result.stderr
    assert not result.stdout


def test_settings_come_from_the_environment_too() -> None:
    """Like those of every command."""
    result = run(environment={"RAFTUDP_SERVERS": "127.0.0.1:1", "RAFTUDP_OUTSTANDING": "none"})
    assert result.exit_code == 2
    assert "'none' is not a list of whole numbers" in result.stderr


def test_help_shows_an_example() -> None:
    """As that of every command."""
    result = run("--help")
    assert result.exit_code == 0
    assert "Example: raftudp benchmark --servers" in " ".join(result.stdout.split())
