"""The rules that use what `raftudp up` knows about its processes."""

from raftudp.diagnosis import advice
from raftudp.diagnosis.causes import Cause
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.finding import Finding


def add_process_problems(found: Finding, evidence: Evidence) -> Finding:
    """Add to a finding the injected faults and failed processes. Wrong settings replace it."""
    here = evidence.processes
    if here is None:
        return found
    if names := here.misconfigured:
        return advice.WRONG_SETTINGS.found(servers=names, failure=here.failures[names[0]])

    if here.paused:
        found = _with_fault(found, advice.PAUSED.found(evidence.site, here.paused))
    elif here.cut_off:
        found = _with_fault(found, advice.CUT_OFF.found(evidence.site, here.cut_off))
    for name, failure in here.failures.items():
        found = found.then(advice.PROCESS_FAILED.found(servers=[name], failure=failure))

    if found.is_loss and here.set_aside:
        folders = advice.SET_ASIDE.found(folders=", ".join(here.set_aside))
        if found.cause == Cause.TOTAL_LOSS:
            return found._replace(step=f"{folders}.\n{advice.SAVE_SET_ASIDE.text}")
        return found._replace(footnote=f"{found.footnote}\n{folders}".strip())
    return found


def _with_fault(found: Finding, fault: Finding) -> Finding:
    """Rewrite `found` to name `fault`, a failure that the user has injected, such as a pause.

    Ending the fault loses no data, so that advice replaces all other advice.
    """
    if found.cause in {Cause.NONE, Cause.MEMBER_APART}:
        found = advice.WORKS_WITH_FAULT.found(servers=fault.servers, fault=fault.problem)
        return found._replace(remedy=fault.remedy)
    if found.cause == Cause.WRONG_KEY:
        found = advice.ALL_PAUSED.found(servers=found.servers)
    return found._replace(step="", footnote="", advises_recovery=False).then(fault)
