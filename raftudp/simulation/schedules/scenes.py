"""Scenes for people who learn Raft: scripts that `raftudp simulate --scene` shows."""

from typing import Final, NamedTuple

from raftudp.core.consensus.log import entry_bytes
from raftudp.core.consensus.vocabulary import Entry, EntryKind
from raftudp.feature_level import LEVEL_SUPPORTED
from raftudp.limits import APPEND_ENTRIES_OVERHEAD_BYTES
from raftudp.simulation.schedules.script import LARGE_COMMAND_BYTES, read_script
from raftudp.simulation.schedules.stage import SceneStage

_LARGEST_ENTRY: Final = Entry(0, EntryKind.COMMAND, bytes(LARGE_COMMAND_BYTES))
BODY_BYTES: Final = APPEND_ENTRIES_OVERHEAD_BYTES + entry_bytes(_LARGEST_ENTRY)
"""The size of a datagram's body in scenes. It is so small that an entry of `propose-large` fills a
datagram by itself.
"""


class Scene(NamedTuple):
    """A scene for `raftudp simulate --scene`: its title, and the name of its script."""

    title: str
    script: str

    def play(self, seed: int = 0, **settings: int) -> SceneStage:
        """Run the script."""
        stage = SceneStage(
            seed, level=LEVEL_SUPPORTED, body_bytes=BODY_BYTES, discovery=0, **settings
        )
        stage.run(read_script(self.script))
        return stage


SCENES: Final = {
    "election": Scene("An election", "election"),
    "split-vote": Scene("A split vote", "split_vote"),
    "lost-datagram": Scene("A datagram is lost, and Raft repairs it", "lost_datagram"),
    "large-entry": Scene("An entry is larger than a datagram", "large_entry"),
    "figure-8": Scene("Figure 8 of the Raft paper", "figure_8"),
    "figure-8e": Scene("Figure 8 (e): how the old entry is committed", "figure_8e"),
    "lost-data": Scene("A replica loses its data and recovers", "lost_data"),
}

BUG_SCENES: Final = {
    "vote-reset-within-term": Scene("Without the rule: one vote in a term", "bug_two_votes"),
    "outdated-log-gets-votes": Scene("Without the rule: no vote for an older log", "bug_old_log"),
    "consistency-unchecked": Scene("Without the rule: check the previous entry", "bug_no_check"),
    "commit-beyond-verified": Scene(
        "Without the rule: commit only what the leader has verified", "bug_unverified"
    ),
    "prior-term-commit": Scene(
        "Without the rule: count only entries of the own term", "bug_figure_8"
    ),
}
"""The scenes that show planted bugs, by the bug's name. With the bug, each breaks a property of
figure 3 of the Raft paper. Without the bug, no scene does.
"""
