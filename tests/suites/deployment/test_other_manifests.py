"""Additional manifests and units: backups, monitoring and systemd."""

import shutil
from pathlib import Path
from typing import Any

import kubernetes_validate
import pytest
import yaml

from tests.suites.deployment.manifests import (
    DEPLOY,
    ROOT,
    find,
    kustomized,
    objects,
    pod_specs,
    run,
)

UNITS = ROOT / "raftudp/operations/systemd" / "units"


@pytest.fixture(scope="module")
def replica() -> dict[str, Any]:
    """The pods of the StatefulSet."""
    template: dict[str, Any] = find(kustomized("base"), "StatefulSet", "ss")["spec"]["template"]
    return template


@pytest.mark.parametrize("version", ["1.25", "1.37"])
def test_backups_fit_their_schema(version: str) -> None:
    """So does the NetworkPolicy. The schema of a PodMonitor comes from the Prometheus Operator."""
    for file in ("backup.yaml", "monitoring.yaml"):
        for one in objects((DEPLOY / file).read_text()):
            if one["kind"] != "PodMonitor":
                kubernetes_validate.validate(one, version, strict=True)


def test_a_backup_is_a_client_with_the_clusters_settings() -> None:
    """The NetworkPolicy admits it. It has the key and the servers of the client's pod."""
    job = find(objects((DEPLOY / "backup.yaml").read_text()), "CronJob", "raftudp-backup")
    template = job["spec"]["jobTemplate"]["spec"]["template"]
    assert template["metadata"]["labels"]["raftudp-client"] == "true"
    (container,) = template["spec"]["containers"]
    (client,) = pod_specs(kustomized("base"))["c1"]["containers"]
    for variable in container["env"]:
        assert variable in client["env"] or variable["name"] in ("KEEP", "RAFTUDP_OVERDUE_AFTER")


def test_prometheus_finds_the_replicas(replica: dict[str, Any]) -> None:
    """By their labels and the name of the port, which it can reach."""
    monitoring = objects((DEPLOY / "monitoring.yaml").read_text())
    monitor, policy, gateway = (one["spec"] for one in monitoring)
    assert (
        gateway["selector"]
        == find(kustomized("base"), "Deployment", "raftudp-http")["spec"]["selector"]
    )
    labels = replica["metadata"]["labels"]
    assert monitor["selector"]["matchLabels"] == policy["podSelector"]["matchLabels"] == labels
    (endpoint,) = monitor["podMetricsEndpoints"]
    ports = {port["name"]: port for port in replica["spec"]["containers"][0]["ports"]}
    port = ports[endpoint["port"]]
    wanted = [{"protocol": port["protocol"], "port": port["containerPort"]}]
    assert policy["ingress"][0]["ports"] == wanted


@pytest.mark.skipif(shutil.which("systemd-analyze") is None, reason="this machine has no systemd")
@pytest.mark.parametrize("name", sorted(path.name for path in UNITS.iterdir()))
def test_systemd_accepts_the_unit(tmp_path: Path, name: str) -> None:
    """Without a warning. The test replaces the program by one that is installed."""
    for source in UNITS.iterdir():
        text = source.read_text().replace("/opt/raftudp/bin/raftudp", "/bin/true")
        (tmp_path / source.name.replace("@", "@ss-0")).write_text(text)
    unit = tmp_path / name.replace("@", "@ss-0")
    done = run("systemd-analyze", "verify", str(unit))
    assert (done.returncode, done.stderr) == (0, "")


def test_compose_has_three_replicas_that_keep_their_data() -> None:
    """Each has a volume of its own, and all have the same key."""
    services = yaml.safe_load((DEPLOY / "compose.yaml").read_text())["services"]
    replicas = [name for name in services if name.startswith("ss-")]
    assert replicas == ["ss-0", "ss-1", "ss-2"]
    data = {
        volume
        for name in replicas
        for volume in services[name]["volumes"]
        if volume.endswith(":/data")
    }
    assert len(data) == len(replicas)
