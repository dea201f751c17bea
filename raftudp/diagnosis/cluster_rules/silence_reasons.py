"""The rules that say why servers do not hear each other."""

from typing import Final

from raftudp.diagnosis import advice
from raftudp.diagnosis.causes import Cause
from raftudp.diagnosis.cluster_rules.pods import pod_explains
from raftudp.diagnosis.cluster_rules.silent_servers import on_kubernetes
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.finding import Finding

RECENT_US: Final = 5_000_000


def add_reason_for_silence(found: Finding, evidence: Evidence) -> Finding:
    """Replace the general advice about members that are down or apart, if more is known."""
    is_apart = found.cause in {Cause.MEMBERS_APART, Cause.MEMBER_APART}
    is_down = found.cause in {Cause.MEMBERS_DOWN, Cause.MEMBER_DOWN}
    if not (is_apart or is_down):
        return found

    if is_apart and evidence.is_beside_up:
        found = found._replace(step=advice.ASK_UP.text)  # one machine has no firewall between them
    if evidence.processes and evidence.processes.stopped:
        return found

    reason = reason_for_silence(evidence)
    if reason is None:
        return found

    # What a server has seen comes before the general advice.
    reason = reason._replace(step=reason.step or found.step)
    return found._replace(step="").then(reason)


def reason_for_silence(evidence: Evidence) -> Finding | None:
    """Return the finding if a server reports a likely reason why others are not heard: a name that
    it can't resolve, or datagrams with an unknown key.
    """
    for address, told in evidence.diagnoses.items():
        if told.unresolved and not pod_explains(evidence, told.unresolved.partition(".")[0]):
            name = evidence.names[address]
            found = advice.UNRESOLVED_BY_SERVER.found(servers=[told.unresolved], name=name)
            return found.then(on_kubernetes(advice.NAMES_OF_PODS, evidence))

    ages_us = evidence.measured(lambda one: one.unknown_key_ago_us)
    names = [name for name, ago_us in ages_us.items() if ago_us < RECENT_US]
    if names:
        return advice.UNKNOWN_KEY.found(servers=names)
    return None
