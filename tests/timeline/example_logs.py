"""Builds log lines and events for timelines."""

import json

from raftudp.timeline.events import Event


def line(second: int, **fields: object) -> str:
    at = f"2026-01-02T03:04:{second:02}Z"
    return json.dumps({"timestamp": at, "event": "state", "message": f"At {second}."} | fields)


def events(script: str) -> list[Event]:
    """Events from `SECONDS SERVER NAME [TERM [OTHER]]; ...`."""
    found = []
    for line in script.split(";"):
        seconds, server, name, *rest = line.split()
        term = int(rest[0]) if rest else -1
        other = "".join(rest[1:]) or None
        found.append(Event(round(float(seconds) * 1e6), server, name, name, term, other=other))
    return found
