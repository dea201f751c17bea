"""Alerts through a sequence of faults, on series with the shape that real replicas give."""

import re
from collections import defaultdict
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import pytest

from tests.suites.deployment.promtool import (
    GROUP,
    check_with_promtool,
    needs_promtool,
    side_by_side,
)

SCRAPE_S = 15
END_S = 1_800

type Samples = dict[str, dict[int, float]]
"""The values of each series, by second."""
type Alerts = Mapping[tuple[int, int], list[str]]
"""Exactly these alerts fire at each evaluation from the first to the last second of a key."""
type Story = tuple[Samples, Alerts]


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
            own = f'instance="{member}"'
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


def case_of(job: str, samples: Samples, expected: Alerts) -> dict[str, Any]:
    series = []
    for name, values in samples.items():
        words = [str(values.get(now_s, "stale")) for now_s in range(0, END_S + 1, SCRAPE_S)]
        series.append({"series": name.replace("{", f'{{job="{job}",'), "values": " ".join(words)})

    tests: list[dict[str, Any]] = []
    # An alert without a job belongs to each story.
    query = f'count by (alertname) (ALERTS{{job=~"{job}|",alertstate="firing"}})'
    for (first_s, last_s), alerts in expected.items():
        firing = [
            {"labels": f'{{alertname="Raftudp{alert}"}}', "value": alerts.count(alert)}
            for alert in sorted(set(alerts))
        ]
        tests += [
            {"expr": query, "eval_time": f"{now_s}s", "exp_samples": firing}
            for now_s in range(first_s, last_s + 1, SCRAPE_S)
        ]

    return {"interval": f"{SCRAPE_S}s", "input_series": series, "promql_expr_test": tests}


def a_second_death_resolves_nothing_until_the_repair(second: int) -> Story:
    dead = {2: range(60, 1_200), second: range(600, 1_200)}
    samples = scrape(lambda member, now_s: now_s in dead.get(member, ()))

    both = ["MemberDown", "NoFailureTolerated"]
    return samples, {(360, 645): both, (660, 1_185): [*both, "NoLeader"], (1_260, END_S): []}


def a_dead_member_stays_down_for_a_new_leader() -> Story:
    dead = {4: range(60, END_S + 1), 0: range(600, 630)}
    samples = scrape(lambda member, now_s: now_s in dead.get(member, ()), members=5)
    return samples, {(210, END_S): ["MemberDown"]}


def a_follower_that_keeps_dying_is_reported(runs_s: int, dead_s: int) -> Story:
    samples = scrape(lambda member, now_s: member == 2 and now_s % (runs_s + dead_s) >= runs_s)
    return samples, {(450, END_S): ["MemberFlapping"]}


def an_upgrade_and_its_rollback_fire_nothing(members: int) -> Story:
    def is_dead(member: int, now_s: int) -> bool:
        return any(0 <= now_s - start_s - 55 * member < 40 for start_s in (60, 600))

    return scrape(is_dead, members), {(0, END_S): []}


def a_refused_file_is_reported_while_its_replica_cannot_start() -> Story:
    samples = scrape(lambda member, now_s: member == 2 and 600 <= now_s < 720)
    refused = between(0, 600, 1) | between(720, END_S + 1, 0)
    samples['raftudp_file_refused{instance="2",file="key_file"}'] = refused
    return samples, {(120, 705): ["FileRefused"], (720, END_S): []}


def a_lagging_member_is_reported_after_its_death() -> Story:
    samples = scrape(lambda member, now_s: member == 4 and now_s >= 600, members=5)
    lag = between(0, END_S + 1, 5_000)
    samples['raftudp_peer_lag_entries{instance="0",peer="ss-4"}'] = lag

    return samples, {(300, 705): ["MemberLagging"], (750, END_S): ["MemberLagging", "MemberDown"]}


def a_stuck_restore_is_reported_after_its_interruption() -> Story:
    samples = scrape(lambda _member, _now_s: False)
    samples['raftudp_restore_running{instance="0"}'] = between(0, 1_200, 1)
    samples['raftudp_restore_interrupted{instance="0"}'] = between(1_200, 1_500, 1)

    return samples, {
        (900, 1_245): ["RestoreStuck"],
        (1_260, 1_485): ["RestoreStuck", "RestoreInterrupted"],
        (1_500, END_S): [],
    }


def slow_syncs(until_s: int) -> Samples:
    """The disk of ss-4 takes over 100 ms for each sync. No sync ends after `until_s`."""
    bucket = 'raftudp_disk_sync_duration_seconds_bucket{{instance="4",le="{}"}}'
    count: dict[int, float] = {now_s: min(now_s, until_s) for now_s in range(END_S + 1)}
    return {
        bucket.format("0.1"): between(0, END_S + 1, 0),
        bucket.format("1.0"): count,
        bucket.format("+Inf"): count,
    }


def a_slow_disk_is_reported_while_it_hangs() -> Story:
    """The replica still answers Prometheus, but not the leader."""
    samples = scrape(lambda _member, _now_s: False, members=5) | slow_syncs(until_s=900)
    silence = samples['raftudp_peer_last_contact_seconds{instance="0",peer="ss-4"}']
    silence |= {now_s: now_s - 900 for now_s in range(900, END_S + 1)}

    return samples, {(630, 1_020): ["SlowDisk"], (1_035, END_S): ["SlowDisk", "MemberDown"]}


def the_alert_of_an_idle_disk_ends_although_another_member_is_down() -> Story:
    samples = scrape(lambda member, _now_s: member == 3, members=5) | slow_syncs(until_s=900)

    return samples, {(630, 900): ["SlowDisk", "MemberDown"], (1_200, END_S): ["MemberDown"]}


def a_slow_disk_is_reported_through_an_election() -> Story:
    """For the first minute of the new leader, the alert is both measured and kept."""
    samples = scrape(lambda member, now_s: member == 0 and 900 <= now_s < 930, members=5)

    return samples | slow_syncs(until_s=END_S), {(630, END_S): ["SlowDisk"]}


def a_replica_that_is_no_target_keeps_its_alerts_while_it_is_a_member() -> Story:
    """Its pod is deleted at second 900, and the member is removed at second 1,500."""
    samples = scrape(lambda member, now_s: member == 4 and now_s >= 900, members=5)
    own = 'instance="4"'
    samples[f"up{{{own}}}"] = between(0, 900, 1)
    samples[f'raftudp_file_refused{{{own},file="key_file"}}'] = between(0, 900, 1)
    samples[f"raftudp_request_wait_longest_seconds{{{own}}}"] = between(0, 900, 1)
    for name, values in slow_syncs(until_s=900).items():
        samples[name] = {now_s: values[now_s] for now_s in range(900)}
    silence = samples['raftudp_peer_last_contact_seconds{instance="0",peer="ss-4"}']
    for now_s in range(1_500, END_S + 1):
        del silence[now_s]

    alerts = ["FileRefused", "Overloaded", "SlowDisk"]
    return samples, {
        (630, 1_020): alerts,
        (1_035, 1_485): [*alerts, "MemberDown"],
        (1_500, END_S): [],
    }


def a_gateway_that_is_no_target_keeps_its_alerts_for_five_minutes() -> Story:
    samples: Samples = {}
    for instance, last_s in (("stays", END_S + 1), ("leaves", 600)):
        own = f'instance="{instance}"'
        samples[f"up{{{own}}}"] = between(0, last_s, 1)
        samples[f"raftudp_http_ready{{{own}}}"] = between(0, last_s, 1)
    refused = 'raftudp_http_file_refused{instance="leaves",file="users_file"}'
    samples[refused] = between(0, 600, 1)
    return samples, {(120, 870): ["FileRefused"], (900, END_S): []}


def a_dead_member_does_not_flap_with_its_leader() -> Story:
    """Only ss-0 flaps. Each time that it is elected, it counts the silence of ss-2 from 0."""

    def is_dead(member: int, now_s: int) -> bool:
        is_restarting = member == 0 and now_s >= 360 and now_s % 120 < 10
        return member == 2 or is_restarting

    return scrape(is_dead), {(900, END_S): ["MemberDown", "MemberFlapping", "NoFailureTolerated"]}


def group_with(labels: dict[str, str]) -> dict[str, Any]:
    """The rules, after a user has added `labels` to each alert."""
    rules = [
        rule | {"labels": rule["labels"] | labels} if "alert" in rule else rule
        for rule in GROUP["rules"]
    ]
    return {**GROUP, "rules": rules}


@needs_promtool
@pytest.mark.parametrize("labels", [{}, {"team": "storage"}], ids=["plain", "with a team"])
def test_exactly_the_expected_alerts_fire(tmp_path: Path, labels: dict[str, str]) -> None:
    """A failure names the story as its `job`."""
    stories = {
        "the leader dies second": a_second_death_resolves_nothing_until_the_repair(0),
        "a follower dies second": a_second_death_resolves_nothing_until_the_repair(1),
        "short runs": a_follower_that_keeps_dying_is_reported(5, 75),
        "short deaths": a_follower_that_keeps_dying_is_reported(60, 3),
        "upgrade of three": an_upgrade_and_its_rollback_fire_nothing(3),
        "upgrade of seven": an_upgrade_and_its_rollback_fire_nothing(7),
        "new leader": a_dead_member_stays_down_for_a_new_leader(),
        "refused file": a_refused_file_is_reported_while_its_replica_cannot_start(),
        "lag": a_lagging_member_is_reported_after_its_death(),
        "stuck restore": a_stuck_restore_is_reported_after_its_interruption(),
        "hanging disk": a_slow_disk_is_reported_while_it_hangs(),
        "idle disk": the_alert_of_an_idle_disk_ends_although_another_member_is_down(),
        "slow disk and election": a_slow_disk_is_reported_through_an_election(),
        "deleted replica": a_replica_that_is_no_target_keeps_its_alerts_while_it_is_a_member(),
        "deleted gateway": a_gateway_that_is_no_target_keeps_its_alerts_for_five_minutes(),
        "flapping leader": a_dead_member_does_not_flap_with_its_leader(),
    }

    cases = [case_of(job, *story) for job, story in stories.items()]
    rules = {"groups": [group_with(labels)]}
    check_with_promtool(tmp_path, rules, side_by_side(cases), f"{SCRAPE_S}s")


@needs_promtool
def test_a_slow_disk_has_the_labels_of_its_target_also_while_it_is_kept(tmp_path: Path) -> None:
    """Users route alerts by such labels."""
    samples, expected = a_slow_disk_is_reported_while_it_hangs()
    samples = {name.replace("{", '{zone="a",'): values for name, values in samples.items()}
    case = case_of("store", samples, expected)

    query = 'ALERTS{alertname="RaftudpSlowDisk"}'
    labels = (
        'ALERTS{alertname="RaftudpSlowDisk",alertstate="firing",severity="warning",'
        'job="store",instance="4",zone="a"}'
    )
    case["promql_expr_test"] = [
        {"expr": query, "eval_time": f"{now_s}s", "exp_samples": [{"labels": labels, "value": 1}]}
        for now_s in range(630, END_S + 1, SCRAPE_S)
    ]
    check_with_promtool(tmp_path, {"groups": [GROUP]}, [case], f"{SCRAPE_S}s")


def test_each_rule_names_the_labels_that_match_its_kept_alert() -> None:
    """With any other label, the alert could be in the result twice, and the rule would fail."""
    for rule in GROUP["rules"]:
        assert "without" not in rule["expr"]
        if "alert" in rule:
            assert re.search(r"or (group by|on) \([\w, ]+\) \w*\(\s*alert:", rule["expr"]), rule
