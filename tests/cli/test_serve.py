"""The command `serve`, up to the start of the replica."""

from unittest import mock

import pytest
from click.testing import CliRunner

from raftudp.cli import serve


@pytest.mark.parametrize(("options", "starts"), [([], False), (["--insecure"], True)])
def test_a_replica_without_a_key_listens_in_public_only_if_told_to(
    options: list[str], starts: bool
) -> None:
    words = ["--name=a", "--listen=[::]:6000", "--servers=a=127.0.0.1:6000", *options]
    run_replica = mock.Mock(return_value=0)
    with mock.patch.multiple(
        serve, run_replica=run_replica, kill_with_parent=mock.Mock(), report=mock.Mock()
    ):
        result = CliRunner().invoke(serve.serve, words)
    assert (run_replica.called, result.exit_code) == (starts, 0 if starts else 2)
