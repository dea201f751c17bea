"""`raftudp skip` changes nothing without recent answers.

tests/suites/integration has the other cases.
"""

from pathlib import Path
from unittest.mock import Mock, patch

import pytest

from raftudp import Client, NotDone
from raftudp.client.client_base import state_of
from raftudp.diagnosis.reports import ServerReport
from raftudp.diagnosis.stopped_machine import StoppedMachine
from raftudp.operations.administration import command_skipping
from raftudp.operations.administration.command_skipping import skip_command
from tests.operations.administration.recovery_operator import Operator


def test_nothing_is_asked_or_skipped_if_no_server_answers() -> None:
    """The error has the reason."""
    client = Mock(Client, _raftudp_state=Mock())
    confirm = Mock()
    client.status.return_value = [Mock(answer=None, error="a:1 does not answer")]
    with pytest.raises(NotDone, match="nothing was changed: a:1 does not answer"):
        skip_command(client, 7, confirm, timeout=0, force=True)
    assert not confirm.called and not state_of(client).result_of.called


def test_a_command_that_is_applied_during_the_question_is_not_skipped(tmp_path: Path) -> None:
    """A replica has got more memory, and may have acknowledged this call and later ones."""
    operator = Operator(tmp_path / "marker")
    for server in operator.servers.values():
        server.log = (2, 6)

    def status(**_: float) -> list[ServerReport]:
        servers = operator.servers.values()
        return [ServerReport(one.address, one.name, one.status(), None) for one in servers]

    def apply_command() -> None:
        operator["ss-0"].log = (2, 7)

    client = Mock(Client)
    diagnosis = Mock(figures=StoppedMachine("Pad", 7).figures())
    client.ask_diagnosis.return_value = {operator["ss-1"].address: diagnosis}
    steps = Mock(wait_for_answer=status)
    operator.on_confirm = apply_command

    with patch.object(command_skipping, "AdminSteps", return_value=steps), pytest.raises(NotDone):
        skip_command(client, 7, operator.confirm, timeout=0, force=False)
    assert operator.shown and not steps.skip_command.called
