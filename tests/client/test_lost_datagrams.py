"""Each everyday operation runs once for each of its datagrams, which is then lost.

`pytest -s` prints the highest cost of each kind of datagram.
"""

from pathlib import Path

import pytest

from tests.client.timed_operations import IN_EACH_RUN, OPERATIONS, Run

COST_MS_MAXIMUM = 30
"""Well below the interval of ordinary heartbeats, which would hide a missing early one."""


STILL_SLOW = {"transfer": {"Admin", "AdminAnswer"}}
"""A second copy of an administrative request could make its outcome unknown."""


@pytest.mark.parametrize(
    "name",
    [
        pytest.param(one, marks=() if one in IN_EACH_RUN else pytest.mark.thorough)
        for one in OPERATIONS
    ],
)
def test_a_lost_datagram_costs_milliseconds(name: str, tmp_path: Path) -> None:
    def time_ms(run: Run) -> float:
        return run.cluster.run_async(run.measure(OPERATIONS[name]))

    usual = Run(tmp_path, None)
    usual_ms = time_ms(usual)
    costs_ms: dict[str, int] = {}
    for place, kind in enumerate(usual.datagrams):
        cost_ms = round(time_ms(Run(tmp_path, place)) - usual_ms)
        costs_ms[kind] = max(cost_ms, costs_ms.get(kind, 0))
    print(f"\n{name}, {len(usual.datagrams)} datagrams: {costs_ms}")
    assert max(costs_ms.values()) > 0
    slow = {kind for kind, cost_ms in costs_ms.items() if cost_ms > COST_MS_MAXIMUM}
    assert slow == STILL_SLOW.get(name, set()), costs_ms
