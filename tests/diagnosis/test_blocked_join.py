"""A new name can't join while a member is down, so the advice names `member remove`."""

import pytest

from raftudp.diagnosis.cluster_rules.order import diagnose_cluster
from raftudp.diagnosis.evidence import Evidence
from raftudp.formats.wire.admin_messages import DiagnosisAnswer, Heard
from tests.diagnosis.situation import Situation
from tests.shell.clusters import ADDRESSES


@pytest.mark.parametrize(("ago_us", "is_named"), [(9, True), (60_000_000, False)])
def test_a_replacement_that_only_the_leader_knows(ago_us: int, is_named: bool) -> None:
    reports = Situation("leader data silent,heard_us=9000000").status()
    told = {ADDRESSES["ss-0"]: DiagnosisAnswer(1, (Heard("new", ago_us),), "", ())}
    assert (
        "member remove ss-2" in diagnose_cluster(Evidence(reports, diagnoses=told)).text
    ) == is_named
