"""Converts the events of a run for `raftudp.timeline`."""

import logging
from collections.abc import Iterable

from raftudp.core.consensus.trace import TraceEvent
from raftudp.server.runtime.log.log_messages import message_of
from raftudp.server.runtime.log.telemetry import LEVELS, snake_case
from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.trace_lines import Incident, IncidentKind, TracedEvent
from raftudp.timeline import events as timeline


def timeline_events(events: Iterable[TracedEvent]) -> list[timeline.Event]:
    """Convert the servers' trace events and incidents to timeline events. Messages are left out,
    because `Traffic` records them.
    """
    found = []
    for at_us, server, what in events:
        if isinstance(what, TraceEvent):
            found.append(
                timeline.Event(
                    at_us=at_us,
                    server=server,
                    name=snake_case(what.action),
                    text=message_of(what, server),
                    term=what.term,
                    log_index=what.index,
                    other=None if what.other is None else what.other.name,
                    is_warning=LEVELS.get(what.action, logging.INFO) > logging.INFO,
                )
            )
        elif isinstance(what, Incident) and what.kind is not IncidentKind.LOST:
            text = f"{what.text[:1].upper()}{what.text[1:]}."
            found.append(
                timeline.Event(at_us, server, what.kind.value, text, log_index=what.log_index)
            )
    return found


def violation_events(at_us: int, violation: Violation) -> list[timeline.Event]:
    """The timeline events of the step in which a check failed, followed by an event for the
    failure. Empty if the violation names no server.
    """
    if violation.server is None:
        return []
    happened = (
        *violation.trace,
        Incident(IncidentKind.BROKEN, f"the check “{violation.check}” fails"),
    )
    return timeline_events((at_us, violation.server, each) for each in happened)
