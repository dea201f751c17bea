"""Checks the memory in which followers keep the pieces of large log entries, and counts the events
that interrupt the transfer of such an entry.

What the joined entries contain is checked like any entry, in `between_servers`.
"""

from collections import Counter

from raftudp.core.congestion.runs import Run, message_of
from raftudp.core.consensus.outputs import Outputs
from raftudp.core.consensus.replication_messages import AppendEntriesResponse, EntryPiece
from raftudp.core.consensus.state import State
from raftudp.limits import REORDER_BYTES_MAXIMUM
from raftudp.simulation.checks.violations import Violation


class IncompleteEntries:
    """Checks the memory that servers use for incomplete entries, and counts what interrupts these
    entries.
    """

    def __init__(self) -> None:
        self.counts: Counter[str] = Counter()
        """The counts of events that concern partly received log entries. The keys are field names
        of `results.Counts`.
        """

    def before_message(self, state: State, received: object) -> None:
        """Update `counts` for a message that a server is about to receive, if the message is a
        piece of a large log entry or a `Run` of such pieces.
        """
        piece = message_of(received)
        if type(piece) is not EntryPiece:
            return

        if type(received) is Run:
            self.counts["piece_runs"] += 1

        entry = state.replication.incoming_entries._entries.get(piece.previous_log_index)
        if entry is None:
            return
        if piece.term != entry.latest.term:
            self.counts["pieces_of_other_terms"] += 1
        elif piece.piece_bytes != entry.latest.piece_bytes:
            self.counts["pieces_of_other_sizes"] += 1

    def note_end(self, state: State) -> None:
        """Count the end of a server's process in `crashes_with_pieces`, if the server holds a
        partly received log entry.
        """
        if state.replication.incoming_entries._entries:
            self.counts["crashes_with_pieces"] += 1

    def after_step(self, state: State, outputs: Outputs, had_pieces: bool) -> None:
        """Check that a server's partly received log entries fit its memory limit, and that the
        server keeps no pieces of an entry that it acknowledges. `had_pieces` says whether it held
        any pieces before this step.
        """
        if had_pieces:
            if outputs.hard_state is not None:
                self.counts["terms_with_pieces"] += 1
            if outputs.installed is not None:
                self.counts["snapshots_with_pieces"] += 1

        incoming = state.replication.incoming_entries
        joiners = [entry.joiner for entry in incoming._entries.values()]
        held_bytes = sum(len(data) for joiner in joiners for data in joiner._data.values())
        whole_bytes = sum(joiner.total_bytes for joiner in joiners)
        fits = held_bytes <= whole_bytes <= incoming.size_bytes <= REORDER_BYTES_MAXIMUM
        if not fits or (incoming.size_bytes and not joiners):
            raise Violation(
                "memory",
                f"{state.identity} holds {held_bytes} bytes of entries with {whole_bytes} bytes,"
                f" and counts {incoming.size_bytes}",
            )

        if not joiners:
            return
        for *_, answer in outputs.messages:
            if type(answer) is AppendEntriesResponse and answer.success:
                index = min(incoming._entries) + 1
                if answer.term == state.current_term and index <= answer.match_index:
                    raise Violation(
                        "memory", f"{state.identity} has entry {index}, and still keeps its pieces"
                    )
