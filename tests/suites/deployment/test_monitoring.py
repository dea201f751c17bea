"""The alerts fire when they should, by `promtool`. Alerts and dashboard use metrics that exist."""

import json
import re
import shutil
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.suites.deployment.chart import templated
from tests.suites.deployment.manifests import ROOT, find
from tests.suites.deployment.promtool import (
    GROUP,
    MONITORING,
    check_with_promtool,
    needs_promtool,
    side_by_side,
)

ALERTS = [rule for rule in GROUP["rules"] if "alert" in rule]
PANELS = json.loads((MONITORING / "dashboard.json").read_text())["panels"]
QUERIES = [target["expr"] for panel in PANELS for target in panel["targets"]]

SYNCS = "disk_sync_duration_seconds_bucket"
HEALTHY = {
    "term": "2x2000",
    'info{name="ss-0"}': "1x2000",
    "restore_running": "0x2000",
    "restore_interrupted": "0x2000",
    "writes_refused_store_full_total": "0x2000",
    'role{role="leader"}': "1x2000",
    "failures_tolerated": "1x2000",
    'peer_last_contact_seconds{peer="ss-1"}': "0.05x2000",
    'peer_lag_entries{peer="ss-1"}': "3x2000",
    "leader_changes_total": "1x2000",
    SYNCS + '{le="0.1"}': "0+1000x2000",
    SYNCS + '{le="1.0"}': "0+1001x2000",
    SYNCS + '{le="+Inf"}': "0+1001x2000",
    "request_wait_longest_seconds": "0.01x2000",
    "requests_dropped_total": "7x2000",
    "data_memory_bytes": "600x2000",
    "data_bytes_maximum": "1000x2000",
    "last_backup_timestamp_seconds": "_x600 36000x1400",
}
"""One sample a minute of a cluster that works, in the notation of `promtool`."""
DEAD = {
    'peer_last_contact_seconds{peer="ss-1"}': "0+60x40",
    'peer_lag_entries{peer="ss-1"}': "0+900x40",
}
CASES: dict[str, tuple[str, dict[str, str], list[str]]] = {
    "healthy": ("27h", {}, []),
    "no leader": ("30m", {'role{role="leader"}': "1x10 0x30"}, ["NoLeader"]),
    "all replicas gone": ("3h", dict.fromkeys(HEALTHY, "") | {"term": "2x10"}, ["NoLeader"]),
    "one of three dead": (
        "30m",
        DEAD | {"failures_tolerated": "0x40"},
        ["MemberDown", "NoFailureTolerated"],
    ),
    "rolling update": (
        "12m",
        {"failures_tolerated": "1x8 0 0 0 0 1", "leader_changes_total": "1x8 2 3 4 4"},
        [],
    ),
    "elections": ("30m", {"leader_changes_total": "0+1x40"}, ["FrequentElections"]),
    "slow disk": ("30m", {SYNCS + '{le="0.1"}': "0+900x40"}, ["SlowDisk"]),
    "long waits": ("30m", {"request_wait_longest_seconds": "0.8x40"}, ["Overloaded"]),
    "drops": ("30m", {"requests_dropped_total": "0+50x40"}, ["Overloaded"]),
    "one burst": ("30m", {"requests_dropped_total": "0x26 50x14"}, []),
    "short restore": ("30m", {"restore_running": "0x25 1x15"}, []),
    "long restore": ("30m", {"restore_running": "1x40"}, ["RestoreStuck"]),
    "interrupted restore": ("30m", {"restore_interrupted": "0x25 1x15"}, ["RestoreInterrupted"]),
    "nearly full": ("30m", {"data_memory_bytes": "810x40"}, ["StoreFilling"]),
    "full": ("30m", {"data_memory_bytes": "995x40"}, ["StoreFilling", "StoreFull"]),
    "full for large values": (
        "30m",
        {"data_memory_bytes": "940x40", "writes_refused_store_full_total": "0+1x40"},
        ["StoreFilling", "StoreFull"],
    ),
    "room again": (
        "30m",
        {"data_memory_bytes": "995x29 400x10", "writes_refused_store_full_total": "0+1x29 29x10"},
        [],
    ),
    "comes and goes": (
        "30m",
        {'peer_last_contact_seconds{peer="ss-1"}': "0 60 " * 20},
        ["MemberFlapping"],
    ),
    "fills quickly": ("30m", {"data_memory_bytes": "500+5x40"}, ["StoreFilling"]),
    "left behind": ("30m", {'peer_outdated{peer="ss-1"}': "0x25 1x15"}, ["MemberOutdated"]),
    "lag": ("30m", {'peer_lag_entries{peer="ss-1"}': "5000x40"}, ["MemberLagging"]),
    "lag of large entries": (
        "30m",
        {'peer_lag_bytes{peer="ss-1"}': "20000000x40"},
        ["MemberLagging"],
    ),
    "damaged keys": ("30m", {'file_refused{file="key_file"}': "0x20 1x20"}, ["FileRefused"]),
    "old backup": ("27h", {"last_backup_timestamp_seconds": "60x2000"}, ["BackupTooOld"]),
    "no backup": ("27h", {"last_backup_timestamp_seconds": ""}, ["BackupTooOld"]),
    "no backup on the first day": ("20h", {"last_backup_timestamp_seconds": ""}, []),
    "restart after a backup": ("27h", {"last_backup_timestamp_seconds": "_x600 36000x5"}, []),
}
"""The time, the samples that differ from `HEALTHY`, and all alerts that fire then."""

EXPIRY = "raftudp_http_certificate_expiry_timestamp_seconds"
TOKEN = 'raftudp_http_token_expiry_timestamp_seconds{instance="a"}'
DAY_S = 86400
SERVERS = {
    'up{instance="a"}': "1x40",
    'up{instance="b"}': "1x40",
    'raftudp_http_ready{instance="a"}': "1x40",
    'raftudp_http_ready{instance="b"}': "1x40",
    'raftudp_http_requests_total{instance="a",route="/put",status="200"}': "0+100x40",
    'raftudp_http_requests_total{instance="a",route="/put",status="503"}': "0+1x40",
    'raftudp_http_requests_total{instance="a",route="/other",status="501"}': "0+50x40",
    'raftudp_http_requests_total{instance="a",route="/readyz",status="200"}': "0+900x40",
    'raftudp_http_waiting_for_memory{instance="a"}': "0x40",
    'process_cpu_seconds_total{instance="a"}': "0+30x40",
    EXPIRY + '{instance="a",file="certificate"}': f"{30 * DAY_S}x40",
    EXPIRY + '{instance="b",file="certificate"}': f"{30 * DAY_S}x40",
    EXPIRY + '{instance="a",file="authority"}': f"{900 * DAY_S}x40",
}
"""Two servers that work."""
SERVER_CASES: dict[str, tuple[dict[str, str], list[str]]] = {
    "healthy": ({}, []),
    "one crashes at its start": (
        {'up{instance="b"}': "0x40", 'raftudp_http_ready{instance="b"}': ""},
        ["ServerDown"],
    ),
    "one is cut off": ({'raftudp_http_ready{instance="b"}': "1x10 0x30"}, ["ServerDown"]),
    "one restarts": ({'up{instance="b"}': "1x27 0 0 0 1x9"}, []),
    "none is ready": (
        {name: "1x10 0x30" for name in SERVERS if "ready{" in name},
        ["NoServerReady"],
    ),
    "all are gone": (
        dict.fromkeys(SERVERS, "") | {'raftudp_http_ready{instance="a"}': "1x10"},
        ["NoServerReady"],
    ),
    "failures": (
        {'raftudp_http_requests_total{instance="a",route="/put",status="503"}': "0+20x40"},
        ["RequestsFailing"],
    ),
    "a typo": ({'raftudp_http_file_refused{file="users_file"}': "0x20 1x20"}, ["FileRefused"]),
    "repaired": ({'raftudp_http_file_refused{file="users_file"}': "1x28 0x12"}, []),
    "no memory": ({'raftudp_http_waiting_for_memory{instance="a"}': "3x40"}, ["ServerOverloaded"]),
    "busy": ({'process_cpu_seconds_total{instance="a"}': "0+59x40"}, ["ServerOverloaded"]),
    "another program is busy": ({'process_cpu_seconds_total{instance="c"}': "0+59x40"}, []),
    "one has missed a renewal": (
        {EXPIRY + '{instance="b",file="certificate"}': f"{13 * DAY_S}x40"},
        ["CertificateExpiresSoon"],
    ),
    "renewed": ({EXPIRY + '{instance="b",file="certificate"}': f"60x25 {90 * DAY_S}x15"}, []),
    "a token has time": ({TOKEN: f"{8 * DAY_S}x40"}, []),
    "a token of a rare job expires": ({TOKEN: f"{6 * DAY_S}x4 stale"}, ["TokenExpiresSoon"]),
    "a token has expired": ({TOKEN: "60x40"}, ["TokenExpiresSoon"]),
    "the authority has expired": (
        {EXPIRY + '{instance="a",file="authority"}': "60x40"},
        ["CertificateExpiresSoon", "CertificateExpiresNow"],
    ),
}
"""The samples that differ from `SERVERS`, and all alerts that fire after half an hour."""


def promtool_case(name: str, labels: str) -> dict[str, Any]:
    """One of `CASES`, for a replica with these labels."""
    time, changes, alerts = CASES[name]
    metrics = {f"raftudp_{metric}": values for metric, values in (HEALTHY | changes).items()}
    return case_of(name, labels, time, metrics, alerts)


def server_case(name: str, labels: str) -> dict[str, Any]:
    """One of `SERVER_CASES`, for servers with these labels."""
    changes, alerts = SERVER_CASES[name]
    return case_of(name, labels, "30m", SERVERS | changes, alerts)


def case_of(
    name: str, labels: str, time: str, metrics: dict[str, str], alerts: list[str]
) -> dict[str, Any]:
    """A test for `promtool`: exactly these alerts fire at this time."""
    series = []
    for metric, values in metrics.items():
        plain, _, own = metric.removesuffix("}").partition("{")
        if values:
            series.append({"series": f"{plain}{{{labels},{own}}}", "values": values})
    expression = 'count by (alertname, peer) (ALERTS{alertstate="firing"})'
    peers = {alert: ',peer="ss-1"' if alert.startswith("Member") else "" for alert in alerts}
    samples = [{"labels": f'{{alertname="Raftudp{a}"{peers[a]}}}', "value": 1} for a in alerts]
    test = {"expr": expression, "eval_time": time, "exp_samples": samples}
    return {"name": name, "interval": "1m", "input_series": series, "promql_expr_test": [test]}


@pytest.mark.thorough
@needs_promtool
def test_each_alert_fires_for_its_cause_and_for_no_other(tmp_path: Path) -> None:
    """The replicas of a cluster without Kubernetes have no namespace."""
    all_cases = (*CASES.values(), *SERVER_CASES.values())
    tested = {f"Raftudp{alert}" for case in all_cases for alert in case[-1]}
    assert tested == {rule["alert"] for rule in ALERTS}
    for unit, interval in (("m", "1m"), ("h", "30m")):  # many hours take long minute by minute
        names = [name for name, (time, _, _) in CASES.items() if time.endswith(unit)]
        cases = [promtool_case(name, 'job="store",instance="a:1"') for name in names]
        check_with_promtool(tmp_path, {"groups": [GROUP]}, cases, interval)
    cases = [server_case(name, 'job="gateway"') for name in SERVER_CASES]
    check_with_promtool(tmp_path, {"groups": [GROUP]}, cases)


def until_half_an_hour(values: str) -> list[str]:
    """The samples of minutes 0 to 30, from the notation of `promtool`."""
    samples: list[str] = []
    for word in values.split():
        if match := re.fullmatch(r"([\d.]+)(?:\+(\d+))?x(\d+)", word):
            steps = range(int(match[3]) + 1)
            samples += [str(float(match[1]) + int(match[2] or 0) * step) for step in steps]
        elif word.startswith("_x"):
            samples += ["_"] * int(word.removeprefix("_x"))
        else:
            samples.append(word)
    return (samples + ["_"] * 31)[:31]


def then_all_die(case: dict[str, Any]) -> dict[str, Any]:
    """The case goes on: all processes die. Its alerts must fire in each of the next minutes.

    Its `job` must be its name.
    """
    for series in case["input_series"]:
        end = "0x20" if series["series"].startswith("up{") else "stale"
        series["values"] = " ".join([*until_half_an_hour(series["values"]), end])

    (test,) = case["promql_expr_test"]
    own = f'job=~"{case["name"]}|",alertname!~"RaftudpNo(Leader|ServerReady)",'
    test["expr"] = test["expr"].replace("{", "{" + own)
    case["promql_expr_test"] = [test | {"eval_time": f"{minute}m"} for minute in range(30, 50)]
    return case


@needs_promtool
def test_no_alert_resolves_when_all_processes_die(tmp_path: Path) -> None:
    cases = [
        then_all_die(promtool_case(name, f'job="{name}",instance="a:1"'))
        for name, (time, _, alerts) in CASES.items()
        if time == "30m" and alerts not in ([], ["NoLeader"])
    ]
    cases += [
        then_all_die(server_case(name, f'job="{name}"'))
        for name, (_, alerts) in SERVER_CASES.items()
        if alerts not in ([], ["NoServerReady"])
    ]
    check_with_promtool(tmp_path, {"groups": [GROUP]}, side_by_side(cases))


@needs_promtool
def test_alerts_of_a_dead_cluster_last_while_it_is_a_target(tmp_path: Path) -> None:
    """The second cluster is removed from the targets. Ten minutes stand for the day."""
    rules = yaml.safe_load(yaml.safe_dump(GROUP).replace("[1d]", "[10m]"))

    cases = []
    for up, alerts in (("0x30", ["NoLeader"]), ("stale", [])):
        metrics = {"raftudp_term": "2x5 stale", "up": f"1x5 {up}"}
        cases.append(case_of(up, 'job="store",instance="a:1"', "30m", metrics, alerts))
    check_with_promtool(tmp_path, {"groups": [rules]}, cases)


@needs_promtool
def test_the_dashboard_says_when_writes_are_refused(tmp_path: Path) -> None:
    (panel,) = (panel for panel in PANELS if panel["title"] == "Does it work?")
    query = panel["targets"][0]["expr"].replace("$namespace", ".*").replace("$job", "store")
    options = panel["fieldConfig"]["defaults"]["mappings"][0]["options"]
    values = {option["text"]: int(value) for value, option in options.items()}

    cases = []
    for name, text in {
        "nearly full": "Yes",
        "room again": "Yes",
        "one of three dead": "Yes, at risk",
        "no leader": "No",
        "full": "No, the store is full",
        "full for large values": "No, the store is full",
        "long restore": "No, a restore blocks writes",
        "interrupted restore": "No, a restore blocks writes",
    }.items():
        case = promtool_case(name, 'job="store",instance="a:1"')
        ready = {"series": 'raftudp_ready{job="store",instance="a:1"}', "values": "1x40"}
        case["input_series"].append(ready)
        samples = [{"labels": "{}", "value": values[text]}]
        case["promql_expr_test"] = [{"expr": query, "eval_time": "30m", "exp_samples": samples}]
        cases.append(case)
    check_with_promtool(tmp_path, {"groups": []}, cases)


@needs_promtool
def test_the_manual_finds_only_clusters_that_can_raise_their_level(tmp_path: Path) -> None:
    """Two of three members are upgraded. The cases differ in the metrics of the third."""
    manual = (ROOT / "raftudp/docs/guides/operate/monitor.md").read_text()
    (query,) = re.findall(r"```text\n([^`]*raftudp_feature_level[^`]*)```", manual)
    old = {"up": 1, "raftudp_term": 2, "raftudp_members": 3, "raftudp_feature_level": 9}
    new = old | {"raftudp_feature_level_supported": 10}

    cases = []
    for name, third, is_listed in (
        ("upgraded", new, True),
        ("not upgraded", old | {"raftudp_feature_level_supported": 9}, False),
        ("down", {"up": 0}, False),
        ("no target", {}, False),
    ):
        series = [
            {"series": f'{metric}{{job="store",instance="{instance}"}}', "values": str(value)}
            for instance, metrics in enumerate((new, new, third))
            for metric, value in metrics.items()
        ]
        samples = [{"labels": '{job="store"}', "value": 9}] if is_listed else []
        test = {"expr": query, "eval_time": "0m", "exp_samples": samples}
        cases.append({"name": name, "input_series": series, "promql_expr_test": [test]})
    check_with_promtool(tmp_path, {"groups": []}, cases)


@needs_promtool
@pytest.mark.skipif(not shutil.which("helm"), reason="helm is not installed")
def test_a_release_has_the_alerts_for_its_own_pods(tmp_path: Path) -> None:
    """It has none for backups or a gateway that it does not have."""
    found = templated(
        "serviceMonitor.enabled=true,prometheusRule.enabled=true",
        "etcd.enabled=true,gateway.enabled=false",
    )
    rules = find(found, "PrometheusRule", "a-raftudp")
    place = f'namespace="{rules["metadata"]["namespace"]}",job='
    ours = [
        promtool_case("one of three dead", place + '"a-raftudp-metrics"'),
        server_case("the authority has expired", place + '"a-raftudp-etcd"'),
    ]
    quiet = [
        server_case("the authority has expired", place + '"b-raftudp-etcd"'),
        server_case("all are gone", place + '"a-raftudp-http"'),
        promtool_case("one of three dead", place + '"b-raftudp-metrics"'),
        promtool_case("no backup", place + '"a-raftudp-metrics"'),
    ]
    for case in quiet:
        case["promql_expr_test"][0]["exp_samples"] = []
    check_with_promtool(tmp_path, rules["spec"], [*ours, *quiet], "10m")


@needs_promtool
def test_the_queries_of_the_dashboard_are_valid(tmp_path: Path) -> None:
    """With values for Grafana's variables."""
    queries = [query.replace("$__rate_interval", "1m") for query in QUERIES]
    rules = [{"record": f"query{number}", "expr": query} for number, query in enumerate(queries)]
    check_with_promtool(tmp_path, {"groups": [{"name": "dashboard", "rules": rules}]}, [])


def test_only_metrics_of_the_manual_are_used() -> None:
    """A query with a misspelt name shows nothing, and never fires."""
    pages = ("raftudp/docs/reference/metrics.md", "raftudp/docs/reference/gateways.md")
    manual = "".join((ROOT / page).read_text() for page in pages)
    text = " ".join([*QUERIES, *(rule["expr"] for rule in GROUP["rules"])])
    used = {name.removesuffix("_bucket") for name in re.findall(r"(?<!:)raftudp_\w+", text)}
    assert not [name for name in used if f"`{name}`" not in manual]


def test_the_manual_has_each_alert() -> None:
    """And no other, with the severity and the duration of its rule."""
    manual = (ROOT / "raftudp/docs/reference/alerts.md").read_text()
    rows = re.findall(r"(?m)^\| `(Raftudp\w+)` \| (\w+) \| [^|]+ \| (\w+) min \|", manual)
    assert [(name, severity, f"{minutes}m") for name, severity, minutes in rows] == [
        (rule["alert"], rule["labels"]["severity"], rule["for"]) for rule in ALERTS
    ]
