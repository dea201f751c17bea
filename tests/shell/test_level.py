"""What `level raise` says before it asks."""

from raftudp.client.results import FeatureLevel
from tests.shell.fakes import Captured, FakeCluster, run


def test_the_question_names_the_break_of_counters(capsys: Captured) -> None:
    cluster = FakeCluster()
    asked = []
    cluster.feature_level = lambda: FeatureLevel(9, 10, (), ())
    run(cluster, "level raise", ask=lambda question: asked.append(question) or "no")
    assert asked and "lease=counter.lease" in "".join((*asked, *capsys.readouterr()))
