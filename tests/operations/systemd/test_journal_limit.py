"""journald must not drop the audit lines of a service."""

from importlib.resources import files

import pytest


@pytest.mark.parametrize("name", ["raftudp@", "raftudp-http", "raftudp-etcd"])
def test_the_rate_limit_is_out_of_reach(name: str) -> None:
    """It is not 0, because older versions of systemd then apply journald's default."""
    text = files("raftudp.operations.systemd").joinpath(f"units/{name}.service").read_text()

    service = text.partition("[Service]")[2].partition("[Install]")[0].splitlines()
    assert "LogRateLimitIntervalSec=1s" in service
    assert "LogRateLimitBurst=10000000" in service
