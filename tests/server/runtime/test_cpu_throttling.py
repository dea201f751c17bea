"""A replica reports that its CPU limit holds it back."""

from pathlib import Path
from unittest.mock import Mock

import pytest

from raftudp.server.runtime.status.cpu_throttling import INTERVAL_US, SAMPLES, CpuThrottling


@pytest.mark.parametrize(
    ("group", "folder"), [("0::/", ""), ("0::/pod/a", "pod"), ("3:cpu,cpuacct:/host/a", "cpu")]
)
def test_only_recent_throttling_is_reported(tmp_path: Path, group: str, folder: str) -> None:
    file = tmp_path / "sys/fs/cgroup" / folder / "cpu.stat"
    for path, text in ((tmp_path / "proc/self/cgroup", group), (file, "")):
        path.parent.mkdir(parents=True)
        path.write_text(text)
    telemetry = Mock(subject="ss-0")
    throttling = CpuThrottling(telemetry, tmp_path)
    told = []
    for step, (periods, throttled) in enumerate([(90, 90), (95, 95), *[(190, 170)] * SAMPLES]):
        file.write_text(f"nr_periods {periods}\nnr_throttled {throttled}\n")
        told.append(throttling.measure_percent(step * INTERVAL_US))
    assert (*told[:3], told[-1]) == (None, None, 80, None)
    assert [call.args[1] for call in telemetry.log_event.call_args_list] == ["cpu_throttled"]
