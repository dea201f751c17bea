"""The metrics of real replicas warn before an outage."""

import json
import re
import shutil
import socket
import subprocess
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from raftudp.client.steps import AdminSteps
from raftudp.diagnosis.backup_reports import report_key
from raftudp.errors import BackupError
from raftudp.feature_level import LEVEL_SUPPORTED
from raftudp.operations.administration.administrative_command import CommandSettings
from raftudp.operations.administration.backup import back_up
from raftudp.operations.administration.backup_places import InMemory
from raftudp.operations.administration.regular_backups import update_report
from raftudp.version import __version__
from tests.suites.integration.replicas import (
    ROOT,
    STABLE_LEADER,
    TIMEOUT_S,
    RealCluster,
    free_ports,
    wait_until,
)
from tests.suites.manual import block

LAST_BACKUP = "raftudp_last_backup_timestamp_seconds"
DASHBOARD = json.loads((ROOT / "deploy/chart/monitoring/dashboard.json").read_text())
PANELS = {panel["title"]: panel for panel in DASHBOARD["panels"]}


@pytest.fixture(scope="module")
def real(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RealCluster]:
    """Three replicas with disks."""
    directory = tmp_path_factory.mktemp("monitored")
    disks = {f"ss-{number}": directory / f"data-{number}" for number in range(3)}
    with RealCluster(directory, 3, options=STABLE_LEADER, disks=disks) as running:
        yield running


def metrics(cluster: RealCluster, name: str) -> dict[str, float]:
    """All samples of a replica, by their name with labels."""
    url = f"http://127.0.0.1:{cluster.http[name]}/metrics"
    with urllib.request.urlopen(url, timeout=TIMEOUT_S) as page:
        lines = [line.rpartition(" ") for line in page.read().decode().splitlines()]
    return {sample: float(value) for sample, _, value in lines if not sample.startswith("#")}


class FullDisk(InMemory):
    """Takes all blocks, and fails when they are to become durable."""

    def finish(self) -> None:
        raise OSError(28, "No space left on device")


def test_only_a_backup_that_was_saved_counts(real: RealCluster, tmp_path: Path) -> None:
    """The replica has sent all of both. Each write is a sync of its disk."""
    syncs = "raftudp_disk_sync_duration_seconds_count"
    with real.client() as client:
        leader = real.leader(client)
        with pytest.raises(BackupError, match="No space left"):
            back_up(AdminSteps(client), FullDisk("full"), CommandSettings())
        before = metrics(real, leader)[syncs]
        client.put("after", "the failed backup")
        wait_until(lambda: metrics(real, leader)["raftudp_keys"] == 1)
        wait_until(lambda: metrics(real, leader)[syncs] > before)
        assert LAST_BACKUP not in metrics(real, leader)
        back_up(AdminSteps(client), tmp_path / "backup", CommandSettings())
    wait_until(lambda: metrics(real, leader).get(LAST_BACKUP, 0) > real.started_s[leader] - 1)


def test_a_plain_backup_does_not_hide_an_old_upload(real: RealCluster, tmp_path: Path) -> None:
    """Each replica has the time of the job's report, and none before the first success."""

    def times() -> set[float | None]:
        return {metrics(real, name).get(LAST_BACKUP) for name in real.names}

    with real.client() as client:
        update_report(client, 3600, is_offsite=True)
        back_up(AdminSteps(client), tmp_path / "backup", CommandSettings())
        wait_until(lambda: times() == {None})
        update_report(client, 3600, is_offsite=True, has_succeeded=True, age_s=7200)
        back_up(AdminSteps(client), tmp_path / "backup", CommandSettings())
        key = report_key(is_offsite=True)
        (report,) = client.list(key)
        wait_until(lambda: times() == {json.loads(report.value)["since_s"]})
        client.delete(key)


def test_the_leader_reports_a_dead_member(real: RealCluster) -> None:
    """No failure is tolerated any more, and the member's silence and lag have its name."""
    with real.client() as client:
        leader = real.leader(client)
        dead, other = (name for name in real.names if name != leader)
        wait_until(lambda: metrics(real, leader).get("raftudp_failures_tolerated") == 1)
        assert "raftudp_failures_tolerated" not in metrics(real, other)
        real.kill(dead)
        client.put("missed", "yes")
    wait_until(lambda: metrics(real, leader)["raftudp_failures_tolerated"] == 0)
    seen = metrics(real, leader)
    assert seen[f'raftudp_peer_last_contact_seconds{{peer="{dead}"}}'] >= 2
    assert seen[f'raftudp_peer_lag_entries{{peer="{dead}"}}'] >= 1


@pytest.mark.skipif(shutil.which("promtool") is None, reason="promtool is not installed")
def test_prometheus_accepts_the_settings_of_the_guide(tmp_path: Path) -> None:
    """With the file of alerts that they name."""
    shutil.copy(ROOT / "deploy/chart/monitoring/alerts.yaml", tmp_path)
    settings = tmp_path / "prometheus.yaml"
    settings.write_text(block("guides/operate/monitor.md", "scrape_configs").text)
    subprocess.run(["promtool", "check", "config", settings], check=True)


@contextmanager
def prometheus(cluster: RealCluster, rules: str) -> Iterator[str]:
    """A Prometheus for this cluster. Gives the URL of its API."""
    (port,) = free_ports(1, socket.SOCK_STREAM)
    targets = [f"127.0.0.1:{each}" for each in cluster.http.values()]
    settings = {
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
        "rule_files": ["alerts.yaml"],
        "scrape_configs": [{"job_name": "store", "static_configs": [{"targets": targets}]}],
    }
    (cluster.directory / "alerts.yaml").write_text(rules)
    (cluster.directory / "prometheus.yaml").write_text(json.dumps(settings))

    words = ["prometheus", "--config.file=prometheus.yaml", "--storage.tsdb.path=prometheus"]
    words += [f"--web.listen-address=127.0.0.1:{port}", "--log.level=error"]
    with subprocess.Popen(words, cwd=cluster.directory) as process:
        try:
            yield f"http://127.0.0.1:{port}/api/v1"
        finally:
            process.kill()


def firing(api: str) -> dict[str, str]:
    """The summaries of the alerts that fire."""
    try:
        with urllib.request.urlopen(f"{api}/alerts", timeout=TIMEOUT_S) as page:
            alerts = [one for one in json.load(page)["data"]["alerts"] if one["state"] == "firing"]
    except urllib.error.HTTPError as error:  # Prometheus is starting
        error.close()
        return {}
    except OSError:
        return {}

    return {one["labels"]["alertname"]: one["annotations"]["summary"] for one in alerts}


def shown(api: str, title: str) -> dict[str, float]:
    """The values of a panel of the dashboard, by their legend."""
    values = {}
    for target in PANELS[title]["targets"]:
        query = re.sub(r"\$(namespace|servers)", ".*", target["expr"]).replace("$job", "store")
        form = urllib.parse.urlencode({"query": query.replace("$__rate_interval", "1m")})
        with urllib.request.urlopen(f"{api}/query?{form}", timeout=TIMEOUT_S) as page:
            for series in json.load(page)["data"]["result"]:
                legend = target["legendFormat"].replace("{{", "{").replace("}}", "}")
                values[legend.format_map(series["metric"])] = float(series["value"][1])
    return values


@pytest.mark.skipif(shutil.which("prometheus") is None, reason="prometheus is not installed")
def test_alerts_and_dashboard_follow_a_failover(tmp_path: Path) -> None:
    """In a real Prometheus, with the alerts of the chart. Here they do not wait for minutes."""
    rules = re.sub(r" *for: .*\n", "", (ROOT / "deploy/chart/monitoring/alerts.yaml").read_text())
    with (
        RealCluster(tmp_path, 3, options=STABLE_LEADER) as three,
        prometheus(three, rules) as api,
        three.client() as client,
    ):

        def check_all_panels() -> None:
            legends = [legend for title in PANELS for legend in shown(api, title)]
            assert not [legend for legend in legends if "127.0.0.1" in legend]

        def is_up() -> bool:
            with suppress(OSError):
                try:
                    return shown(api, "Processor").keys() == set(three.names)
                except urllib.error.HTTPError as error:  # Prometheus is starting
                    error.close()
            return False

        writes = 30
        for number in range(writes):
            client.put("key", str(number))
        dead = three.leader(client)
        wait_until(is_up)
        wait_until(lambda: shown(api, "Does it work?") == {"": 2})
        assert shown(api, "Leader").keys() == {dead}
        assert 0 < shown(api, "Store used")[""] < 1
        assert shown(api, "Versions").keys() == {f"{name}: {__version__}" for name in three.names}
        assert list(shown(api, "Feature level").values()) == [LEVEL_SUPPORTED] * 2
        check_all_panels()

        three.kill(dead)
        check_all_panels()
        expected = {
            "RaftudpMemberDown": f"{dead} of store does not answer the leader.",
            "RaftudpNoFailureTolerated": "The next failure stops store.",
        }
        wait_until(lambda: "RaftudpNoFailureTolerated" in firing(api))
        wait_until(lambda: firing(api) == expected)
        (leader,) = shown(api, "Leader")
        assert leader == three.leader(client)
        assert shown(api, "Does it work?") == {"": 1}
        assert 0 < shown(api, "Lag")[dead] < writes

        three.kill(leader)
        wait_until(lambda: shown(api, "Does it work?") == {"": 0})
        wait_until(lambda: "RaftudpNoLeader" in firing(api))
        assert firing(api).items() >= expected.items()
        assert not shown(api, "Leader")
        check_all_panels()
