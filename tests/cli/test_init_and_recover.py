"""`raftudp recover` and `raftudp init --after-total-loss` as commands: what is asked, what is
printed where, and exit statuses.
"""

import json
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from raftudp.cli import administration
from raftudp.cli import init as init_module
from raftudp.cli import recover as recover_module
from raftudp.system.marker.content import MarkerState
from tests.in_memory_cluster import CLUSTER
from tests.operations.administration.administrator import Administrator, administrator_of

ID = CLUSTER.cluster_id.hex()


class Command:
    """`raftudp recover` on servers of which two have lost their memory."""

    def __init__(self, admin: Administrator) -> None:
        self.admin = admin
        servers = ",".join(f"{name}={address}" for name, address in admin.servers.items())
        self.options = ["--servers", servers, "--marker", str(admin.path)]

    def recover(self, *options: str, typed: str | None = None) -> Result:
        arguments = [*self.options, "--from", "ss-0", "--accept-data-loss", *options]
        return CliRunner().invoke(recover_module.recover, arguments, input=typed)

    def init(self, *options: str) -> Result:
        return CliRunner().invoke(init_module.init, [*self.options, *options])


@pytest.fixture
def command(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Command:
    admin = administrator_of(tmp_path, empty=["ss-1", "ss-2"])
    monkeypatch.setattr(administration, "Client", lambda _servers, **_options: admin.connect())
    return Command(admin)


@pytest.fixture
def terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    """Somebody can type."""
    monkeypatch.setattr(administration, "is_typed_at", lambda: True)


def test_without_a_terminal_the_id_must_be_given(command: Command) -> None:
    """What would be done is shown, with the id; the status is that of wrong usage."""
    result = command.recover()
    assert result.exit_code == 2
    assert "continue with the data of ss-0" in result.stderr
    assert f"\n--yes {ID}\n" in result.stderr
    assert result.stdout == ""
    assert command.admin.state() is MarkerState.CREATED


def test_with_the_id_given_it_is_done(command: Command) -> None:
    """Standard output says what was reached, and nothing else."""
    result = command.recover("--yes", ID)
    assert result.exit_code == 0
    assert result.stdout == f"cluster {ID} was recovered from ss-0, in recovery epoch 2\n"
    again = command.recover("--json")
    assert json.loads(again.stdout) == {
        "cluster_id": ID,
        "epoch": 2,
        "survivor": "ss-0",
        "is_new": False,
    }


@pytest.mark.parametrize("wrong", ["00" * 16, "yes", ID[:-2]])
def test_another_id_given_is_wrong_usage(command: Command, wrong: str) -> None:
    """Nothing is changed."""
    assert command.recover("--yes", wrong).exit_code == 2
    assert command.admin.state() is MarkerState.CREATED


@pytest.mark.usefixtures("terminal")
def test_the_id_is_typed(command: Command) -> None:
    """After what will be done was shown."""
    result = command.recover(typed=f"{ID}\n")
    assert result.exit_code == 0
    assert f"copy this cluster ID: {ID}\ntype the cluster ID to continue" in result.stderr
    assert command.admin.state() is MarkerState.RECOVERED


@pytest.mark.usefixtures("terminal")
@pytest.mark.parametrize("typed", ["", "\n", "yes\n", f"{ID[1:]}\n"])
def test_another_text_typed_changes_nothing(command: Command, typed: str) -> None:
    """The command has failed."""
    result = command.recover(typed=typed)
    assert result.exit_code == 1
    told = "that is not the ID" if typed.strip() else "no cluster ID was typed"
    assert f"Error: nothing was changed: {told}" in result.stderr
    assert command.admin.state() is MarkerState.CREATED


def test_help_explains_gone_and_the_recovery_epoch() -> None:
    """With an example that has `--gone`."""
    told = CliRunner().invoke(recover_module.recover, ["--help"]).stdout
    assert "--gone ss-1 --gone ss-2" in " ".join(told.replace("\\", " ").split())
    assert "2 after the first recovery" in " ".join(told.split())


def test_the_loss_of_data_must_be_accepted(command: Command) -> None:
    """By an option of its own."""
    arguments = [*command.options, "--from", "ss-0", "--yes", ID]
    result = CliRunner().invoke(recover_module.recover, arguments)
    assert result.exit_code == 2
    assert "--accept-data-loss" in result.stderr
    assert command.admin.state() is MarkerState.CREATED


def test_a_refusal_is_one_line_and_status_1(command: Command) -> None:
    """With the fields in JSON, null where nothing was reached."""
    command.admin.stop("ss-1")
    result = command.recover("--yes", ID, "--json")
    assert result.exit_code == 1
    told = json.loads(result.stdout)
    assert "--accept-data-loss --gone ss-1" in told.pop("error")
    assert told == {"cluster_id": None, "epoch": None, "survivor": None, "is_new": None}


def test_names_that_are_gone_may_be_several(command: Command) -> None:
    """Each is given by itself."""
    command.admin.stop("ss-1", "ss-2")
    assert command.recover("--yes", ID, "--gone", "ss-1").exit_code == 1
    assert command.recover("--yes", ID, "--gone", "ss-1", "--gone", "ss-2").exit_code == 0


def test_plain_init_tells_of_a_total_loss(command: Command) -> None:
    """With the command, and status 1."""
    command.admin.wipe("ss-0")
    result = command.init("--key-file", "/k")
    assert result.exit_code == 1
    assert f"{command.admin.path} --key-file /k --after-total-loss {ID}" in result.stderr
    assert command.admin.state() is MarkerState.CREATED


def test_a_new_founding_is_asked_for_in_the_same_way(command: Command) -> None:
    """Without a terminal and without --yes nothing is done."""
    command.admin.wipe("ss-0")
    result = command.init("--after-total-loss", ID)
    assert result.exit_code == 2
    assert f"\n--yes {ID}\n" in result.stderr
    assert command.init("--after-total-loss", ID, "--yes", "11" * 16).exit_code == 2
    assert command.admin.state() is MarkerState.CREATED


@pytest.mark.parametrize(
    "options",
    [("--after-total-loss", "all"), ("--yes", ID), ("--gone", "ss-2")],
    ids=["no id", "nothing to confirm", "nothing is lost"],
)
def test_wrong_options_of_init_are_told(command: Command, options: tuple[str, ...]) -> None:
    """Before anybody is asked anything."""
    assert command.init(*options).exit_code == 2
    assert not command.admin.cluster.receivers, "no client was opened"
