"""Leaders are killed under load. No acknowledged write may be lost or applied twice."""

from pathlib import Path

import pytest

from tests.suites.integration.replicas import TIMEOUT_S, RealCluster
from tests.suites.integration.writers import Writers, check_nothing_lost

REPETITIONS = [pytest.param(number, marks=pytest.mark.release) for number in range(1, 10)]


@pytest.mark.parametrize("number", [0, *REPETITIONS])
def test_two_leaders_in_a_row(
    number: int, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """Two leaders of a cluster of five are killed, one after the other, while three writers work.

    The time to the next committed write is printed, not checked.
    """
    with RealCluster(tmp_path, 5) as cluster, cluster.client() as client:
        with Writers(client, 3) as writers:
            writers.wait_for_more(30, TIMEOUT_S)
            for which in ("first", "second"):
                cluster.kill(cluster.leader(client))
                fail_over_s = writers.wait_for_more(30, TIMEOUT_S)
                with capsys.disabled():
                    print(f" {which} leader killed; next write after {fail_over_s * 1e3:.0f} ms;")
        check_nothing_lost(client, writers)
