"""What `why` says if five replicas are scaled down while ss-0 is down."""

from collections.abc import Collection
from dataclasses import replace

from raftudp.core.consensus.vocabulary import Member, Membership
from raftudp.diagnosis.cluster_rules.order import diagnose_cluster
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.figures import figures_of
from raftudp.diagnosis.measurements import Measurements
from raftudp.diagnosis.places import Places
from raftudp.diagnosis.reports import ServerReport
from raftudp.diagnosis.scaled_down import with_missing_pods
from raftudp.formats.wire.admin_messages import DiagnosisAnswer
from raftudp.formats.wire.client_messages import Follower
from tests.diagnosis.situation import PODS, Situation

MEMBERS = tuple(Member(f"ss-{n}", f"127.0.0.1:{6000 + n}", bytes([n]) * 16) for n in range(5))
LEADER = "ss-1"


def scaled_down(leaving: Collection[str], ended: Collection[str] = ()) -> Evidence:
    """The `leaving` replicas wait, and the `ended` ones are still members."""
    down = {"ss-0", *ended}
    followers = tuple(
        Follower(member.name, 4, 0, 9, 90_000_000 if member.name in down else 9)
        for member in MEMBERS
        if member.name != LEADER
    )
    usual = Situation("data leader data").answer(LEADER)
    assert usual is not None

    reports = []
    for member in MEMBERS:
        answer = usual._replace(
            name=member.name,
            instance_id=member.instance_id,
            membership=Membership(MEMBERS),
            role="leader" if member.name == LEADER else "follower",
            followers=followers if member.name == LEADER else (),
        )
        if member.name in down:
            reports.append(ServerReport(member.address, member.name, None, "no answer"))
        else:
            reports.append(ServerReport(member.address, member.name, answer, None))

    waiting = DiagnosisAnswer(1, (), "", figures_of(Measurements(stop_left_s=200)))
    diagnoses = {member.address: waiting for member in MEMBERS if member.name in leaving}
    return with_missing_pods(Evidence(reports, diagnoses=diagnoses), ended)


def during_a_drain(evidence: Evidence) -> str:
    return diagnose_cluster(replace(evidence, pods={"ss-0": PODS["drained"]})).text


def test_five_members_that_stay_tolerate_a_second_failure() -> None:
    evidence = scaled_down(leaving=[])
    assert "tolerates a failure" in during_a_drain(evidence)
    assert "tolerates another failure" in diagnose_cluster(evidence).text


def test_leaving_replicas_do_not_count_as_spare() -> None:
    evidence = scaled_down(leaving=["ss-3", "ss-4"])
    for text in (during_a_drain(evidence), diagnose_cluster(evidence).text):
        assert "tolerates" not in text
        assert "will tolerate no further failure after the pending stops" in text
        assert "ss-3 and ss-4 were told to stop, and wait for ss-0" in text
        assert "uncordon" in text
        assert "Don't kill ss-3 and ss-4" in text


def test_terminating_pods_do_not_count_as_spare_before_they_report_a_wait() -> None:
    pods = {"ss-0": PODS["drained"], "ss-3": PODS["ending"], "ss-4": PODS["ending"]}
    found = diagnose_cluster(replace(scaled_down(leaving=[]), pods=pods))
    assert "will tolerate no further failure after the pending stops" in found.text


def test_the_majority_does_not_need_a_single_leaving_replica() -> None:
    text = during_a_drain(scaled_down(leaving=["ss-4"]))
    assert "ss-4 was told to stop, and waits for ss-0" in text
    assert "the majority needs" not in text


def test_the_second_leaving_replica_waits_for_the_member_that_can_return() -> None:
    text = during_a_drain(scaled_down(leaving=["ss-3"], ended=["ss-4"]))
    assert "any further failure stops it" in text
    assert "ss-3 was told to stop, and waits for ss-0, at most" in text
    assert "uncordon" in text
    assert "Don't kill ss-3" in text


def test_a_member_without_a_pod_can_be_removed_also_during_a_drain() -> None:
    evidence = scaled_down(leaving=["ss-3"], ended=["ss-4"])

    found = diagnose_cluster(replace(evidence, pods={"ss-0": PODS["drained"]}))

    assert "member remove ss-4" in found.footnote
    assert "member add ss-4" in found.footnote
    assert "member remove ss-0" not in str(found)


def test_a_survivor_that_missed_the_scale_down_names_the_silent_member() -> None:
    """ss-1 counts three of five members as lost, but it and ss-0 are a quorum of three."""
    usual = Situation("empty=quorum-lost data=quorum-lost silent")
    survivor = usual.answer("ss-1")._replace(
        instance_id=MEMBERS[1].instance_id, membership=Membership(MEMBERS)
    )
    reports = [
        ServerReport(MEMBERS[0].address, "ss-0", None, "no answer"),
        ServerReport(MEMBERS[1].address, "ss-1", survivor, None),
    ]
    for member in MEMBERS[2:]:
        empty = usual.answer("ss-0")._replace(name=member.name, instance_id=b"z" * 16)
        reports.append(ServerReport(member.address, member.name, empty, None))

    found = diagnose_cluster(Evidence(reports))

    assert found.cause == "quorum-lost"
    assert "ss-0 does not answer, and may have newer data" in found.text
    assert "recover" not in (found.command or "")
    assert "--gone ss-0" in found.footnote


def in_old_client_pod(line: str) -> Evidence:
    """The evidence of three servers, in a pod whose list also has ss-3 and ss-4."""
    situation = Situation(line)
    listed = tuple((member.name, member.address) for member in MEMBERS)
    reports = [
        ServerReport(address, name, situation.answer(name) if number < 3 else None, None)
        for number, (name, address) in enumerate(listed)
    ]
    evidence = Evidence(reports, Places("configmap:default/raftudp-marker", known_in_pod=listed))
    return with_missing_pods(evidence, ["ss-3", "ss-4"])


def test_servers_that_have_left_change_no_command_of_a_recovery() -> None:
    evidence = in_old_client_pod("data=quorum-lost empty=quorum-lost empty=quorum-lost")

    found = diagnose_cluster(evidence)

    assert found.command == "kubectl exec -ti c1 -- raftudp recover --from ss-0 --accept-data-loss"
    assert evidence.silent == []


def test_servers_that_have_left_are_dropped_from_a_cluster_that_works() -> None:
    evidence = in_old_client_pod("leader data data")

    assert [report.name for report in evidence.reports] == ["ss-0", "ss-1", "ss-2"]
    assert diagnose_cluster(evidence).cause == "none"


def test_a_removal_is_named_although_the_list_has_silent_servers() -> None:
    situation = Situation("leader data data,removed | members=2")
    reports = [
        ServerReport(member.address, member.name, situation.answer(member.name), None)
        for member in MEMBERS[:3]
    ]
    reports += [ServerReport(one.address, one.name, None, "no answer") for one in MEMBERS[3:]]

    found = diagnose_cluster(Evidence(reports))

    assert (found.cause, found.servers) == ("removed", ("ss-2",))
    assert "member add ss-2" in found.footnote
