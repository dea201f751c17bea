"""Turns cut links into the events that the timeline draws."""

from collections.abc import Callable, Iterator, Sequence

from raftudp.common.sentences import listed
from raftudp.timeline.events import Event


class Links:
    """Turns changes of connectivity into timeline events. It remembers the last state that it
    reported for each server.
    """

    def __init__(self) -> None:
        self._events: dict[str, tuple[str, str]] = {}

    def changes(
        self, at_us: int, servers: Sequence[str], is_cut: Callable[[str, str], bool]
    ) -> Iterator[Event]:
        """Yield timeline events for the changes in connectivity since the last call. A server that
        cannot reach a majority gets `cut_off`; a server that lacks only some links gets `link_cut`.
        """
        apart: dict[str, list[str]] = {}
        cut_off: set[str] = set()
        for name in servers:
            apart[name] = [other for other in servers if is_cut(name, other) or is_cut(other, name)]
            if 2 * len(apart[name]) >= len(servers):
                cut_off.add(name)

        for name in servers:
            others = [other for other in apart[name] if other not in cut_off]
            if name in cut_off:
                now = "cut_off", "This server is cut off from the majority."
            elif others:
                now = "link_cut", f"This server has no link to {listed(others)}."
            else:
                now = "", ""

            before = self._events.get(name, ("", ""))
            self._events[name] = now
            if now != before and before[0]:
                yield Event(at_us, name, "healed", "This server has its links again.")
            if now != before and now[0]:
                yield Event(at_us, name, *now)
