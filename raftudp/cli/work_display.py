"""Shows the progress of a long task on standard error: as a bar at a terminal, and otherwise as
occasional lines.
"""

import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from raftudp.common.clock import monotonic_s
from raftudp.operations.administration.administrative_command import Confirm
from raftudp_shell.printing.output import Output

if TYPE_CHECKING:
    from rich.progress import Progress

LINE_INTERVAL_S: Final = 2.0
LINE_SHARE: Final = 0.2
"""The fraction of the work that must be completed between two progress lines if standard error is
not a terminal. `LINE_INTERVAL_S` must have passed too.
"""


class WorkDisplay:
    """Shows the progress of a long command. A terminal or pipe that is gone does not stop the
    work.
    """

    def __init__(
        self,
        output: Output,
        clock: Callable[[], float] = monotonic_s,
        *,
        hidden_step: str | None = None,
    ) -> None:
        """`hidden_step` is the label of a step for which nothing is shown."""
        self._output = output
        self._clock = clock
        self._hidden_step = hidden_step
        self._is_terminal = sys.stderr.isatty()
        self._bar: Progress | None = None
        self._work: str | None = None
        """The label of the current step; None before the first one."""
        self._told_share = 0.0
        self._told_s = 0.0

    def show(self, work: str, share: float | None) -> None:
        """Show the progress of the step whose label is `work`.

        `share` is the completed fraction, from 0 to 1, or None if it is not known.
        """
        if work != self._work:
            self.close()
            self._told_s = self._clock()
            self._told_share = 0.0
            self._work = work

        if work == self._hidden_step:
            return

        with suppress(OSError):
            if self._is_terminal:
                bar = self._bar = self._bar or _start_bar(work)
                if share is not None:
                    bar.update(bar.task_ids[0], completed=share, total=1)
            elif share is not None and self._is_line_due(share):
                self._told_s = self._clock()
                self._told_share = share
                self._output.note(f"{work}: {share:.0%}")

    def _is_line_due(self, share: float) -> bool:
        has_advanced = share >= self._told_share + LINE_SHARE
        return has_advanced and self._clock() >= self._told_s + LINE_INTERVAL_S

    def note(self, line: str) -> None:
        """Print a permanent line of text, which the progress bar does not overwrite."""
        self.close()
        with suppress(OSError):
            self._output.note(line)

    def hidden_for(self, confirm: Confirm) -> Confirm:
        """Wrap the confirmation prompt `confirm` so that it first hides the progress bar."""

        def ask(cluster_id: bytes, lines: Sequence[str]) -> None:
            self.close()
            confirm(cluster_id, lines)

        return ask

    def close(self) -> None:
        """Remove the bar, until the next `show`."""
        bar = self._bar
        self._bar = None
        if bar is not None:
            with suppress(OSError):
                bar.stop()


def _start_bar(work: str) -> Progress:
    from rich.console import Console  # noqa: PLC0415  # slow to load, and only for a terminal
    from rich.progress import Progress  # noqa: PLC0415  # the same

    # Standard output may get a backup, so rich must leave it alone.
    bar = Progress(console=Console(stderr=True), transient=True, redirect_stdout=False)
    bar.add_task(work, total=None)
    bar.start()
    return bar
