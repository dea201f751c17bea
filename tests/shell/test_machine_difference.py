"""A state machine of the user that is not deterministic: each command that looks for problems
tells it.
"""

import pytest

from raftudp_shell.printing.live_view import LiveView
from tests.shell.fakes import ADDRESSES, Captured, FakeCluster, FakeProcessManager, printed

TOLD = "not deterministic: ss-1 and ss-2 had other results than the leader."


@pytest.mark.parametrize("command", ["status", "why", "compare"])
def test_commands_name_all_servers_that_differ(capsys: Captured, command: str) -> None:
    """With what to do. Other data would not help, because it would soon differ again."""
    cluster = FakeCluster(differing={"ss-1", "ss-2"}, digests={"ss-1": "cd" * 32})
    out = " ".join(
        printed(
            capsys, cluster, command, fails=command == "compare", processes=FakeProcessManager()
        ).split()
    )
    assert TOLD in out
    assert "raftudp simulate --machine MODULE:CLASS" in out
    assert "forget" not in out


def test_the_live_view_tells_it() -> None:
    """Below the leader."""
    cluster = FakeCluster(differing={"ss-1", "ss-2"})
    view = LiveView()
    reports = cluster.status()
    view.update(reports, cluster.ask_diagnosis(ADDRESSES.values()), {}, 0)
    assert TOLD in view.lines(120, 20)[1].text
    view.update(reports, {}, {}, 0)
    assert not any(TOLD in line.text for line in view.lines(120, 20))
