"""Rules that hold for all evidence, also for answers that contradict each other."""

from __future__ import annotations

from itertools import combinations_with_replacement, product

import pytest

from raftudp.diagnosis.cluster_rules.order import diagnose_cluster
from raftudp.diagnosis.evidence import Evidence, LocalProcesses
from raftudp.diagnosis.plan_rules import find_objection
from raftudp.diagnosis.plans import InitAfterLoss, Recover, SkipIndex, Wipe
from raftudp.diagnosis.server_lines import explanation_of
from tests.diagnosis.situation import Situation

SERVERS = (
    *("leader", "data", "data=quorum-lost", "data,epoch=2", "stopped", "suspended", "silent"),
    *("empty", "empty=unformed", "empty=quorum-lost", "empty=total-loss"),
)


@pytest.mark.thorough
@pytest.mark.parametrize("where", ["", "used", "disk", "kubernetes", "up", "up disk"])
def test_no_advice_gives_up_data_that_may_exist(where: str) -> None:
    """No new cluster, empty start, skip or wipe without a warning, for all these servers."""
    clusters = [c for size in (1, 2, 3) for c in combinations_with_replacement(SERVERS, size)]
    markers = ("missing", "creating", "created", "recovering", "recovered")
    for servers, marker, has_waited in product(clusters, markers, (False, True)):
        line = f"{' '.join(servers)} | {where} marker={marker}"
        it = Situation(line)
        stopped = list(it.having("stopped"))
        evidence = Evidence(
            it.status(),
            it.places,
            listening=it.listening,
            marker=it.read(),
            used_cluster=it.cluster_id,
            processes=it.processes and LocalProcesses(stopped, "disk" in where),
            has_waited=has_waited,
        )
        found = diagnose_cluster(evidence)
        words = (explanation_of(evidence, found).command or "").split()
        with_data = {*it.having("leader"), *it.having("data")}
        assert not {"--gone", "forget", "delete"} & set(words), line
        if "init" in words:
            assert it.having("empty").keys() == it.servers.keys(), line
            assert "empty=quorum-lost" not in servers, line
            assert marker != "created" or len(servers) == 3, line
        if found.cause == "total-loss":
            lost = {*it.having("empty"), *(stopped if where == "up" else ())}
            assert lost == it.servers.keys(), line
        if "serve" in words:
            was_created = marker != "creating" and (marker != "missing" or where == "used")
            assert "disk" not in where and (len(with_data) > 1 or not (with_data or was_created)), (
                line
            )
        if "recover" in words and marker != "recovering":
            assert {found.survivor} == with_data, line
        if evidence.marker and find_objection(evidence, InitAfterLoss(evidence.site)) is None:
            assert it.having("empty").keys() == it.servers.keys(), line
            assert "empty=quorum-lost" not in servers, line
        if evidence.marker and find_objection(evidence, Recover("ss-0")) is None:
            lost = {*it.having("empty"), *(stopped if where == "up" else ())}
            assert (with_data, lost) == ({"ss-0"}, {"ss-1", "ss-2"}), line
        if with_data:  # all have applied index 4
            assert "already applied" in str(find_objection(evidence, SkipIndex(4))), line
            may_skip = len(with_data) > 1 and line.count("epoch=2") in (0, len(with_data))
            assert (find_objection(evidence, SkipIndex(5)) is None) == may_skip, line
        keeping = with_data | set(stopped if where == "up disk" else ())
        for name in keeping:
            assert len(keeping) == 3 or find_objection(evidence, Wipe([name])), line


@pytest.mark.parametrize("difference", [{"cluster_id": b"x" * 16}, {"epoch": 2}])
def test_skip_counts_no_majority_of_another_cluster(difference: dict[str, object]) -> None:
    """The two silent members may have applied the command."""
    (other,) = Situation("leader").status()
    cluster = other.answer.cluster._replace(**difference)
    answer = other.answer._replace(cluster=cluster, term=99, last_log_term=99)
    other = other._replace(server="127.0.0.1:7000", answer=answer)
    evidence = Evidence([*Situation("silent leader silent").status(), other])
    assert "different clusters or recovery epochs" in str(find_objection(evidence, SkipIndex(5)))


@pytest.mark.parametrize(("index", "is_safe"), [(4, True), (5, False)])
def test_a_removed_server_may_be_wiped_unless_it_has_more(index: int, is_safe: bool) -> None:
    """The cluster has no majority, but that server is no member."""
    situation = Situation(f"data silent data,removed,index={index} | members=2")
    assert (find_objection(Evidence(situation.status()), Wipe(["ss-2"])) is None) == is_safe


def test_a_name_that_runs_twice() -> None:
    """Each address has a line of its own. The empty process does not hide the member."""
    reports = Situation("leader data stopped").status()
    twin = Situation("leader empty").status()[1]._replace(server="127.0.0.1:7000")
    evidence = Evidence([*reports, twin])
    found = explanation_of(evidence, diagnose_cluster(evidence))
    assert [server.name for server in found.servers] == ["ss-0", "ss-1", "ss-2", "ss-1"]
    assert found.cause == "member-down"


@pytest.mark.parametrize(
    "difference", [{"cluster_id": b"x" * 16}, {"epoch": 2}, {"epoch_id": b"x" * 16}]
)
def test_two_sides_are_found_although_they_use_the_same_name(difference: dict[str, object]) -> None:
    """The replacement of a server that was declared gone has its name, at another address."""
    (one,) = Situation("leader").status()
    answer = one.answer._replace(cluster=one.answer.cluster._replace(**difference))
    found = diagnose_cluster(Evidence([one, one._replace(server="127.0.0.1:7000", answer=answer)]))
    assert (found.cause, found.is_urgent) == ("split-brain", True)
    assert one.server in found.text


@pytest.mark.parametrize(
    ("wait_us", "cause"), [(50_000, "election"), (200_000, "leader-unreachable")]
)
def test_a_leader_that_was_last_heard_before_the_question_may_have_failed(
    wait_us: int, cause: str
) -> None:
    servers = Situation("silent,followed,heard_us=100000 data data")
    reports = servers.status()
    told = servers.ask_diagnosis([report.server for report in reports if report.answer])
    assert (
        diagnose_cluster(Evidence(reports, diagnoses=told, status_wait_us=wait_us)).cause == cause
    )


@pytest.mark.parametrize(("replaced", "is_asked"), [(0, True), (0, False), (1, True), (1, False)])
def test_a_replacement_waits_for_the_old_process(replaced: int, is_asked: bool) -> None:
    """The old process may be the leader, and may be missing in the client's list."""
    reports = Situation("leader data data").status()
    old = reports[replaced]
    new = Situation("empty empty leader").status()[replaced]._replace(server="127.0.0.1:7000")
    asked = [new, *(one for one in reports if is_asked or one is not old)]
    found = diagnose_cluster(Evidence(asked, has_waited=True))
    assert found.problem == f"ss-{replaced} runs twice, at {old.server} and at {new.server}."
    assert found.cause == "catching-up"


@pytest.mark.parametrize("figure", ["elections=6,stood_still_us", "round_trip_us"])
@pytest.mark.parametrize(("delay_us", "is_advised"), [(800_000, True), (31_000_000, False)])
def test_only_a_usable_timeout_is_advised(figure: str, delay_us: int, is_advised: bool) -> None:
    """Nobody wants a failover that takes a minute."""
    it = Situation(f"leader,{figure}={delay_us} data data")
    found = diagnose_cluster(
        Evidence(it.status(), diagnoses=it.ask_diagnosis(it.addresses.values()))
    )
    assert found.cause in {"frequent-elections", "long-round-trip"}
    assert ("--election-timeout-ms" in found.text) == is_advised


@pytest.mark.parametrize(
    ("host", "uptime_s", "has_disk"),
    [("localhost", 3, False), ("127.0.0.1", 75, False), ("localhost", 75, True)],
)
def test_a_restarted_leader_does_not_run_twice(host: str, uptime_s: int, has_disk: bool) -> None:
    """Its followers name it until their election timeout. The client may use another address."""
    old, *followers = Situation("leader data data").status()
    new = Situation(f"{'data' if has_disk else 'empty'} data data").status()[0]
    assert old.answer and new.answer
    answer = new.answer._replace(uptime_s=uptime_s, leader=old.answer.leader)
    new = new._replace(server=old.server.replace("127.0.0.1", host), answer=answer)
    assert "twice" not in diagnose_cluster(Evidence([new, *followers], has_waited=True)).text
