"""`raftudp skip` changes nothing without answers. tests/suites/integration has the other cases."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from raftudp import Client, NotDone
from raftudp.operations.administration.command_skipping import skip_command


def test_nothing_is_asked_or_skipped_if_no_server_answers() -> None:
    """The error has the reason."""
    client = Mock(Client)
    confirm = Mock()
    client.status.return_value = [Mock(answer=None, error="a:1 does not answer")]
    with pytest.raises(NotDone, match="nothing was changed: a:1 does not answer"):
        skip_command(client, 7, confirm, timeout=0, force=True)
    assert not confirm.called and not client._result_of.called
