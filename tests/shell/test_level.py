"""What `level raise` says before it asks."""

import pytest

from raftudp import Client
from raftudp.client.results import FeatureLevel
from tests.shell.running import Captured, run

LEASES = "lease=counter.lease"
SLIDING = "keep_lease=True"
MARGIN = "their margin shrinks"


@pytest.mark.parametrize(
    ("level", "newest", "named"),
    [
        (9, 10, [LEASES]),
        (9, 11, [LEASES, SLIDING]),
        (10, 11, [SLIDING]),
        (10, 12, [SLIDING, MARGIN]),
        (11, 12, [MARGIN]),
    ],
)
def test_the_question_names_only_the_changes_that_are_ahead(
    client: Client, capsys: Captured, level: int, newest: int, named: list[str]
) -> None:
    asked = []
    client.feature_level = lambda: FeatureLevel(level, newest, (), ())

    run(client, "level raise", ask=lambda question: asked.append(question) or "no")

    text = "".join((*asked, *capsys.readouterr()))
    assert asked and [change for change in (LEASES, SLIDING, MARGIN) if change in text] == named
