"""`raftudp skip` changes nothing without recent answers.

tests/suites/integration has the other cases.
"""

from unittest.mock import Mock, patch

import pytest

from raftudp import Client, NotDone
from raftudp.client.client_base import state_of
from raftudp.client.steps import AdminSteps
from raftudp.core.store.commands import Put
from raftudp.diagnosis.figures import figures_of
from raftudp.diagnosis.measurements import Measurements
from raftudp.diagnosis.stopped_machine import StoppedMachine
from raftudp.operations.administration.command_skipping import skip_command
from tests.in_memory_blocking_client import TURN, connect
from tests.in_memory_cluster import one_replica


def test_nothing_is_asked_or_skipped_if_no_server_answers() -> None:
    """The error has the reason."""
    client = Mock(Client, _raftudp_state=Mock())
    confirm = Mock()
    client.status.return_value = [Mock(answer=None, error="a:1 does not answer")]
    with pytest.raises(NotDone, match="nothing was changed: a:1 does not answer"):
        skip_command(client, 7, confirm, timeout=0, force=True)
    assert not confirm.called and not state_of(client).result_of.called


def test_a_command_that_is_applied_during_the_question_is_not_skipped() -> None:
    """A replica has got more memory, and may have acknowledged this call and later ones."""
    cluster = one_replica()
    index = cluster.leader().state.last_applied + 1
    measured = Measurements(stopped_machine=StoppedMachine("Pad", index))
    stopped = {"ss-0": Mock(figures=figures_of(measured))}

    def apply_command(*_: object) -> None:
        with TURN:
            cluster.write(Put(b"a", b"1"))

    with (
        connect(cluster) as client,
        patch.object(Client, "ask_diagnosis", return_value=stopped),
        patch.object(AdminSteps, "skip_command") as skip,
        pytest.raises(NotDone),
    ):
        skip_command(client, index, apply_command, timeout=1, force=False)
    assert cluster.value(b"a") and not skip.called
