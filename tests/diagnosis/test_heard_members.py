"""A firewall hides members from the administrator, but another member hears them."""

from unittest.mock import Mock

import pytest

from raftudp.diagnosis.cluster_rules.order import diagnose_cluster
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.plan_rules import objection_to_init_after_loss, objection_to_recovery
from raftudp.errors import NotDone
from raftudp.operations.administration.quorum_recovery import recover
from tests.diagnosis.situation import Situation


@pytest.mark.parametrize("heard_us", [200_000, 9_000_000])
@pytest.mark.parametrize("first", ["data", "data=quorum-lost", "empty=total-loss"])
def test_no_advice_gives_up_a_member_that_is_heard(first: str, heard_us: int) -> None:
    it = Situation(f"{first} silent silent,heard_us={heard_us}")
    diagnoses = it.ask_diagnosis([it.addresses["ss-0"]])
    evidence = Evidence(it.status(), it.places, diagnoses, marker=it.read())
    if evidence.newest:
        objection = objection_to_recovery(evidence, "ss-0")
    else:
        objection = objection_to_init_after_loss(evidence, evidence.site)
    for found in (diagnose_cluster(evidence), objection):
        assert ("--gone" in str(found)) == (heard_us > 1_000_000)


def test_the_preview_of_a_recovery_says_which_member_still_runs() -> None:
    it = Situation("data silent silent,heard_us=200000")
    confirm = Mock(side_effect=NotDone("no"))
    with pytest.raises(NotDone):
        recover(
            list(it.addresses.items()),
            it,
            it,
            survivor="ss-0",
            gone=["ss-1", "ss-2"],
            confirm=confirm,
        )
    preview = "\n".join(confirm.call_args.args[1])
    assert "ss-1 does not answer. When" in preview
    assert "ss-2 does not answer, but still runs" in preview
