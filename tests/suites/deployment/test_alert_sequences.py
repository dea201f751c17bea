"""Alerts through a sequence of faults, on series with the shape that real replicas give."""

from collections import defaultdict
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import pytest

from tests.suites.deployment.promtool import GROUP, check_with_promtool, needs_promtool

pytestmark = needs_promtool

SCRAPE_S = 15
END_S = 1_800

type Samples = dict[str, dict[int, float]]
"""The values of each series, by second."""


def scrape(is_dead: Callable[[int, int], bool], members: int = 3) -> Samples:
    """The series of a cluster in which `is_dead(member, second)` says who is dead.

    The first running member is elected. Only it reports its peers, and it counts their silence from
    its election.
    """
    samples: Samples = defaultdict(dict)
    heard_s = [0] * members
    started_s = [0] * members
    majority = members // 2 + 1
    leader = None
    term = 0

    for now_s in range(END_S + 1):
        running = [member for member in range(members) if not is_dead(member, now_s)]
        if len(running) < majority:
            leader = None
        elif leader not in running:
            leader = running[0]
            term += 1
            heard_s = [now_s] * members

        for member in range(members):
            if member in running:
                heard_s[member] = now_s
            else:
                started_s[member] = now_s + 1

        for member in range(members):
            own = f'job="store",instance="{member}"'
            samples[f"up{{{own}}}"][now_s] = int(member in running)
            if member in running:
                samples[f"process_start_time_seconds{{{own}}}"][now_s] = started_s[member]
                samples[f'raftudp_info{{{own},name="ss-{member}"}}'][now_s] = 1
                samples[f"raftudp_term{{{own}}}"][now_s] = term
                samples[f'raftudp_role{{{own},role="leader"}}'][now_s] = int(member == leader)
            if member == leader:
                samples[f"raftudp_failures_tolerated{{{own}}}"][now_s] = len(running) - majority
                for peer in set(range(members)) - {leader}:
                    name = f'raftudp_peer_last_contact_seconds{{{own},peer="ss-{peer}"}}'
                    samples[name][now_s] = now_s - heard_s[peer]
    return samples


def between(first_s: int, last_s: int, value: float) -> dict[int, float]:
    return dict.fromkeys(range(first_s, last_s), value)


def check(directory: Path, samples: Samples, expected: Mapping[tuple[int, int], list[str]]) -> None:
    """Exactly these alerts fire at each evaluation from the first to the last second of a key."""
    series = []
    for name, values in samples.items():
        words = [str(values.get(now_s, "stale")) for now_s in range(0, END_S + 1, SCRAPE_S)]
        series.append({"series": name, "values": " ".join(words)})

    tests: list[dict[str, Any]] = []
    query = 'count by (alertname) (ALERTS{alertstate="firing"})'
    for (first_s, last_s), alerts in expected.items():
        firing = [
            {"labels": f'{{alertname="Raftudp{alert}"}}', "value": alerts.count(alert)}
            for alert in sorted(set(alerts))
        ]
        tests += [
            {"expr": query, "eval_time": f"{now_s}s", "exp_samples": firing}
            for now_s in range(first_s, last_s + 1, SCRAPE_S)
        ]

    case = {"interval": f"{SCRAPE_S}s", "input_series": series, "promql_expr_test": tests}
    check_with_promtool(directory, {"groups": [GROUP]}, [case], f"{SCRAPE_S}s")


@pytest.mark.parametrize("second", [0, 1], ids=["leader", "follower"])
def test_a_second_death_resolves_nothing_until_the_repair(tmp_path: Path, second: int) -> None:
    dead = {2: range(60, 1_200), second: range(600, 1_200)}
    samples = scrape(lambda member, now_s: now_s in dead.get(member, ()))

    both = ["MemberDown", "NoFailureTolerated"]
    expected = {(360, 645): both, (660, 1_185): [*both, "NoLeader"], (1_260, END_S): []}
    check(tmp_path, samples, expected)


def test_a_dead_member_stays_down_for_a_new_leader(tmp_path: Path) -> None:
    dead = {4: range(60, END_S + 1), 0: range(600, 630)}
    samples = scrape(lambda member, now_s: now_s in dead.get(member, ()), members=5)

    check(tmp_path, samples, {(210, END_S): ["MemberDown"]})


@pytest.mark.parametrize(("runs_s", "dead_s"), [(5, 75), (60, 3)])
def test_a_follower_that_keeps_dying_is_reported(tmp_path: Path, runs_s: int, dead_s: int) -> None:
    samples = scrape(lambda member, now_s: member == 2 and now_s % (runs_s + dead_s) >= runs_s)

    check(tmp_path, samples, {(450, END_S): ["MemberFlapping"]})


@pytest.mark.parametrize("members", [3, 7])
def test_an_upgrade_and_its_rollback_fire_nothing(tmp_path: Path, members: int) -> None:
    def is_dead(member: int, now_s: int) -> bool:
        return any(0 <= now_s - start_s - 55 * member < 40 for start_s in (60, 600))

    check(tmp_path, scrape(is_dead, members), {(0, END_S): []})


def test_a_refused_file_is_reported_while_its_replica_cannot_start(tmp_path: Path) -> None:
    samples = scrape(lambda member, now_s: member == 2 and 600 <= now_s < 720)
    refused = between(0, 600, 1) | between(720, END_S + 1, 0)
    samples['raftudp_file_refused{job="store",instance="2",file="key_file"}'] = refused

    check(tmp_path, samples, {(120, 705): ["FileRefused"], (720, END_S): []})


def test_a_lagging_member_is_reported_after_its_death(tmp_path: Path) -> None:
    samples = scrape(lambda member, now_s: member == 4 and now_s >= 600, members=5)
    lag = between(0, END_S + 1, 5_000)
    samples['raftudp_peer_lag_entries{job="store",instance="0",peer="ss-4"}'] = lag

    expected = {(300, 705): ["MemberLagging"], (750, END_S): ["MemberLagging", "MemberDown"]}
    check(tmp_path, samples, expected)


def test_a_stuck_restore_is_reported_after_its_interruption(tmp_path: Path) -> None:
    samples = scrape(lambda _member, _now_s: False)
    samples['raftudp_restore_running{job="store",instance="0"}'] = between(0, 1_200, 1)
    samples['raftudp_restore_interrupted{job="store",instance="0"}'] = between(1_200, 1_500, 1)

    expected = {
        (900, 1_245): ["RestoreStuck"],
        (1_260, 1_485): ["RestoreStuck", "RestoreInterrupted"],
        (1_500, END_S): [],
    }
    check(tmp_path, samples, expected)


def slow_syncs(until_s: int) -> Samples:
    """The disk of ss-4 takes over 100 ms for each sync. No sync ends after `until_s`."""
    bucket = 'raftudp_disk_sync_duration_seconds_bucket{{job="store",instance="4",le="{}"}}'
    count: dict[int, float] = {now_s: min(now_s, until_s) for now_s in range(END_S + 1)}
    return {
        bucket.format("0.1"): between(0, END_S + 1, 0),
        bucket.format("1.0"): count,
        bucket.format("+Inf"): count,
    }


def test_a_slow_disk_is_reported_while_it_hangs(tmp_path: Path) -> None:
    """The replica still answers Prometheus, but not the leader."""
    samples = scrape(lambda _member, _now_s: False, members=5) | slow_syncs(until_s=900)
    silence = samples['raftudp_peer_last_contact_seconds{job="store",instance="0",peer="ss-4"}']
    silence |= {now_s: now_s - 900 for now_s in range(900, END_S + 1)}

    expected = {(630, 1_020): ["SlowDisk"], (1_035, END_S): ["SlowDisk", "MemberDown"]}
    check(tmp_path, samples, expected)


def test_the_alert_of_an_idle_disk_ends_although_another_member_is_down(tmp_path: Path) -> None:
    samples = scrape(lambda member, _now_s: member == 3, members=5) | slow_syncs(until_s=900)

    expected = {(630, 900): ["SlowDisk", "MemberDown"], (1_200, END_S): ["MemberDown"]}
    check(tmp_path, samples, expected)


def test_a_replica_that_is_no_target_keeps_its_alerts_while_it_is_a_member(tmp_path: Path) -> None:
    """Its pod is deleted at second 900, and the member is removed at second 1,500."""
    samples = scrape(lambda member, now_s: member == 4 and now_s >= 900, members=5)
    own = 'job="store",instance="4"'
    samples[f"up{{{own}}}"] = between(0, 900, 1)
    samples[f'raftudp_file_refused{{{own},file="key_file"}}'] = between(0, 900, 1)
    samples[f"raftudp_request_wait_longest_seconds{{{own}}}"] = between(0, 900, 1)
    for name, values in slow_syncs(until_s=900).items():
        samples[name] = {now_s: values[now_s] for now_s in range(900)}
    silence = samples['raftudp_peer_last_contact_seconds{job="store",instance="0",peer="ss-4"}']
    for now_s in range(1_500, END_S + 1):
        del silence[now_s]

    alerts = ["FileRefused", "Overloaded", "SlowDisk"]
    expected = {(630, 1_020): alerts, (1_035, 1_485): [*alerts, "MemberDown"], (1_500, END_S): []}
    check(tmp_path, samples, expected)


def test_a_gateway_that_is_no_target_keeps_its_alerts_for_five_minutes(tmp_path: Path) -> None:
    samples: Samples = {}
    for instance, last_s in (("stays", END_S + 1), ("leaves", 600)):
        own = f'job="gateway",instance="{instance}"'
        samples[f"up{{{own}}}"] = between(0, last_s, 1)
        samples[f"raftudp_http_ready{{{own}}}"] = between(0, last_s, 1)
    refused = 'raftudp_http_file_refused{job="gateway",instance="leaves",file="users_file"}'
    samples[refused] = between(0, 600, 1)

    check(tmp_path, samples, {(120, 870): ["FileRefused"], (900, END_S): []})


def test_a_dead_member_does_not_flap_with_its_leader(tmp_path: Path) -> None:
    """Only ss-0 flaps. Each time that it is elected, it counts the silence of ss-2 from 0."""

    def is_dead(member: int, now_s: int) -> bool:
        is_restarting = member == 0 and now_s >= 360 and now_s % 120 < 10
        return member == 2 or is_restarting

    expected = {(900, END_S): ["MemberDown", "MemberFlapping", "NoFailureTolerated"]}
    check(tmp_path, scrape(is_dead), expected)
