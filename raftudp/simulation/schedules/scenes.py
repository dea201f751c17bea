"""Scenes for people who learn Raft: scripts whose events `raftudp simulate --scene` shows."""

from __future__ import annotations

from typing import Final, NamedTuple

from raftudp.consensus.messages import AppendEntries, AppendEntriesResponse
from raftudp.feature_level import LEVEL_SUPPORTED
from raftudp.simulation.schedules.script import Script, read_script, selection
from raftudp.simulation.schedules.scripted_cluster import Election
from raftudp.simulation.trace_lines import Event, Incident, lost_message

STEP_US: Final = 1_000
"""A scene has no clock: each step takes this long on the timeline."""


class Stage(Script):
    """Runs a script, and records its events and explanations."""

    def __init__(self, seed: int = 0) -> None:
        super().__init__(seed, level=LEVEL_SUPPORTED)
        self.events: list[Event] = []
        self.notes: list[tuple[int, str]] = []
        self._now_us = 0

    def explain(self, text: str) -> None:
        """Record what happens next."""
        self._now_us += 2 * STEP_US
        self.notes.append((self._now_us, text))

    def command(self, verb: str, *words: str) -> list[str]:
        """Run one command, and record its events."""
        if verb in ("cluster", "start"):
            for name in words:
                self._add(name, Incident("started", "starts without data"))
        elif verb == "crash":
            self._add(words[0], Incident("crashed", "crashes and loses its data"))
        elif verb == "drop":
            for sent in self.cluster.find_messages(*selection(*words)):
                if isinstance(sent.message, Election | AppendEntries | AppendEntriesResponse):
                    self._add(sent.sender.name, lost_message(sent.receiver.name, sent))
        elif verb == "logs":
            self._show_logs()
        before = len(self.cluster.history)
        lines = super().command(verb, *words)
        for name, outputs in self.cluster.history[before:]:
            if outputs.trace:
                self._add(name, *outputs.trace)
            if outputs.committed:
                index = outputs.first_committed + len(outputs.committed) - 1
                self._add(name, Incident("commit", f"commit index {index}", index))
        return lines

    def _add(self, name: str, *happened: object) -> None:
        self._now_us += STEP_US
        self.events += [(self._now_us, name, each) for each in happened]

    def _show_logs(self) -> None:
        """Add the logs of all servers, as they are now, to the latest explanation."""
        logs = {name: self.cluster.terms(name) for name in sorted(self.cluster.machines)}
        rows = {"index": [*range(1, max(map(len, logs.values())) + 1)], **logs}
        lines = [f"{head:7}{' '.join(map(str, numbers))}" for head, numbers in rows.items()]
        at_us, text = self.notes[-1]
        self.notes[-1] = at_us, "\n".join([text, "Terms in the logs then:", *lines])


class Scene(NamedTuple):
    """A title, and the name of a script."""

    title: str
    script: str

    def play(self, seed: int = 0) -> Stage:
        """Run the script."""
        stage = Stage(seed)
        stage.run(read_script(self.script))
        return stage


SCENES: Final = {
    "election": Scene("An election", "election"),
    "split-vote": Scene("A split vote", "split_vote"),
    "figure-8": Scene("Figure 8 of the Raft paper", "figure_8"),
    "lost-data": Scene("A replica loses its data and recovers", "lost_data"),
}
