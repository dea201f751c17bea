"""Kubernetes keeps its promises under faults and administration. See soak/README.md."""

import os
import time
from pathlib import Path

import pytest
import yaml

from tests.suites.integration.etcd.servers import program as require
from tests.suites.integration.released_version import NEW
from tests.suites.manual import block
from tests.suites.programs.soak.faults import Victims, pause_servers
from tests.suites.programs.soak.kubernetes.control_plane import (
    ControlPlane,
    installation_with_certificates,
)
from tests.suites.programs.soak.levels import is_level
from tests.suites.programs.soak.schedule import Schedule

pytestmark = [pytest.mark.release, pytest.mark.usefixtures("real_commands")]
SEED = int(os.environ.get("RAFTUDP_TEST_SEED", "1"))
SECONDS = int(os.environ.get("RAFTUDP_TEST_SECONDS", "0"))
CALM_SECONDS = int(os.environ.get("RAFTUDP_TEST_CALM_SECONDS", "1200"))
OBJECTS = int(os.environ.get("RAFTUDP_TEST_OBJECTS", "30000"))
RATE = int(os.environ.get("RAFTUDP_TEST_RATE", "80"))
COMPACTION_S = max(5, min(60, CALM_SECONDS // 20))
FROZEN_S = 80
"""Longer than the lease of a leader."""


@pytest.mark.timeout(SECONDS + CALM_SECONDS + 3_600)
def test_kubernetes_keeps_its_promises(tmp_path: Path) -> None:
    """Faults restart the processes, which hides leaks. So a phase without faults follows."""
    require("kube-apiserver")
    require("kube-controller-manager")
    installation = installation_with_certificates(tmp_path)
    report = installation.report
    kubernetes = ControlPlane(installation, OBJECTS, RATE, COMPACTION_S)
    report.show(f"seed {SEED}, {SECONDS} + {CALM_SECONDS} s, {OBJECTS} objects, logs in {tmp_path}")
    with installation.running(), kubernetes.running():
        try:
            Schedule(installation, [kubernetes], NEW, SEED).run(SECONDS)
            kubernetes.stay_calm(CALM_SECONDS)
            installation.check_health()
            kubernetes.check()
            kubernetes.compare()
        except Exception as error:
            report.violation(f"the run can't continue: {error!r}")
            raise
        finally:
            report.show_counts()
    assert not report.violations


@pytest.mark.timeout(900)
def test_a_frozen_gateway_costs_no_leadership(tmp_path: Path) -> None:
    """With the manual's times for the election. Kubernetes' default times are too short."""
    require("kube-apiserver")
    require("kube-controller-manager")
    settings = yaml.safe_load(block("guides/etcd/kubernetes-store.md", "# kubeadm.yaml").text)
    options = [
        "--{name}={value}".format(**one) for one in settings["controllerManager"]["extraArgs"]
    ]
    installation = installation_with_certificates(tmp_path)
    kubernetes = ControlPlane(installation, 100, 5, COMPACTION_S, options)
    with installation.running(), kubernetes.running():
        kubernetes.check()
        for gateway in installation.etcd_servers:
            with pause_servers(installation, Victims("", [gateway])):
                time.sleep(FROZEN_S)
                kubernetes.check()
        kubernetes.compare()
    assert not installation.report.violations


def test_only_lasting_growth_counts() -> None:
    times = range(300)
    assert is_level([min(400, 4 * n) for n in times], "MiB")
    assert is_level([100 + 3 * (n % 70) for n in times], "MiB")
    assert is_level([5_000 if n == 290 else 10 for n in times], "ms")
    assert not is_level([300 + n for n in times], "MiB")
    assert not is_level([20 + n // 10 for n in times], "files")
    assert not is_level([10 if n < 220 else 40 for n in times], "ms")
