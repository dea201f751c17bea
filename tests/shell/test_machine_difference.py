"""A state machine of the user that is not deterministic: each command that looks for problems
tells it.
"""

import pytest

from raftudp.formats.wire.admin_messages import DiagnosisAnswer, DigestAnswer, Figure
from raftudp_shell.printing.live_view import LiveView
from tests.in_memory_blocking_client import connect
from tests.in_memory_cluster import InMemoryCluster
from tests.shell.clusters import ADDRESSES, change_answers, three_replicas
from tests.shell.fake_processes import FakeProcessManager
from tests.shell.running import Captured, printed

TOLD = "not deterministic: ss-1 and ss-2 had other results than the leader."


def differing() -> InMemoryCluster:
    cluster = change_answers(three_replicas(), "ss-1", DigestAnswer, digest=bytes(32))
    for name in ("ss-1", "ss-2"):
        change_answers(cluster, name, DiagnosisAnswer, figures=(Figure("machine_differs_at", 9),))
    return cluster


@pytest.mark.parametrize("command", ["status", "why", "compare"])
def test_commands_name_all_servers_that_differ(capsys: Captured, command: str) -> None:
    """With what to do. Other data would not help, because it would soon differ again."""
    cluster = differing()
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
    view = LiveView()
    with connect(differing()) as client:
        reports = client.status()
        view.update(reports, client.ask_diagnosis(ADDRESSES.values()), {}, 0)
    assert TOLD in view.lines(120, 20)[1].text
    view.update(reports, {}, {}, 0)
    assert not any(TOLD in line.text for line in view.lines(120, 20))
