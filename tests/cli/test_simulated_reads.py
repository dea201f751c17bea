"""`simulate --machine` warns about a `read` that fails."""

import pytest
from click.testing import CliRunner

from raftudp.cli.simulate import simulate
from tests.simulation.counter_machine import Counter


class ReadRaises(Counter):
    def read(self, query: bytes) -> bytes:
        if self.total > 100:
            raise KeyError(query)
        return b""


class ReadsText(Counter):
    def read(self, query: bytes) -> bytes:
        return query.decode()


@pytest.mark.parametrize(
    ("machine", "warning"),
    [(Counter, None), (ReadRaises, "raised KeyError"), (ReadsText, "returned str")],
)
def test_a_failing_read_gives_one_warning(
    machine: type, warning: str | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("raftudp.cli.simulate.hash_order_problem", lambda _: None)
    options = ["--seeds=1", "--seconds=1", "--jobs=1", "--faults=none"]
    ended = CliRunner().invoke(simulate, [f"--machine={__name__}:{machine.__name__}", *options])

    assert ended.exit_code == 0
    assert ended.stderr.count(f"Warning: {machine.__name__}.read(") == (0 if warning is None else 1)
    assert warning is None or warning in ended.stderr
