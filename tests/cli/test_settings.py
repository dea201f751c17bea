"""Settings in the environment, as files of settings give them."""

import click
import pytest
from click.testing import CliRunner

from raftudp.common.program import option


@pytest.mark.parametrize("value", ["ss 0", "ss 0\r", "\ufeffss 0\r\n", "\xa0ss 0\xa0"])
def test_what_an_editor_left_around_a_value_is_no_part_of_it(value: str) -> None:
    """A file of environment variables with Windows line ends gives a carriage return with each."""

    @click.command()
    @option("--name")
    def command(name: str) -> None:
        click.echo(repr(name))

    assert CliRunner().invoke(command, env={"RAFTUDP_NAME": value}).output == "'ss 0'\n"
