"""A command gives no advice that only a Python program can follow."""

import re
from unittest.mock import Mock

import click
import pytest
from click.testing import CliRunner

from raftudp import Client
from raftudp.cli import lease_run, lock
from raftudp.cli.administration import explaining
from raftudp.common import python_advice
from raftudp.diagnosis.advice import ERROR_UP_SILENT
from raftudp.errors import ClientError, NoAnswer
from tests.shell.running import Captured, failing, run

FOR_PYTHON = re.compile(r"`with`|`after`|block|\bcall\b|\(\)|new client|next read")
ADVICE = [text for name, text in vars(python_advice).items() if re.fullmatch("[A-Z][A-Z_]+", name)]
ERROR = ClientError(f"no answer. {' '.join(ADVICE)}")


def assert_is_for_people(told: str) -> None:
    assert "no answer" in told and not FOR_PYTHON.search(told), told


@pytest.mark.parametrize("as_json", [False, True])
@pytest.mark.parametrize("line", ["get a", "store ss-0"])
def test_the_shell(idle: Client, capsys: Captured, line: str, as_json: bool) -> None:
    with failing(ERROR, "get", "read_page"):
        run(idle, line, as_json=as_json)
    assert_is_for_people("".join(capsys.readouterr()))


def test_a_command_beside_an_up_that_has_ended(idle: Client, capsys: Captured) -> None:
    error = NoAnswer("no answer", "silent")
    error.finding = ERROR_UP_SILENT.found(asked="127.0.0.1:6000")
    with failing(error, "get"):
        run(idle, "get a")

    told = capsys.readouterr().err
    assert "and run the command again" in told and not FOR_PYTHON.search(told)
    assert "`with` blocks" in str(error.finding), "a program keeps its advice"


@pytest.mark.parametrize(
    ("module", "command", "words"),
    [(lock, lock.lock_command, ["a", "true"]), (lease_run, lease_run.lease_run, ["true"])],
    ids=["lock", "lease run"],
)
def test_a_command_that_runs_another(
    module: object, command: object, words: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "Supervisor", Mock())
    monkeypatch.setattr(module, "Client", Mock(side_effect=ERROR))
    ended = CliRunner().invoke(command, ["--servers", "127.0.0.1:6000", *words])
    assert_is_for_people(ended.stderr)


def test_an_administrative_command() -> None:
    with pytest.raises(click.ClickException) as caught, explaining("backup", (), as_json=False):
        raise ERROR
    assert_is_for_people(caught.value.message)
