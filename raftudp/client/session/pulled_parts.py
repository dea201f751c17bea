"""Fetches the parts of large answers from replicas up to version 0.4, for `status`, `why` and
`backup`.

Such replicas send parts only in response to an acknowledgement, so the client must repeat its
acknowledgements.
"""

from __future__ import annotations

from random import Random
from typing import Final

from raftudp.client.session.timers import Timer, Timers, retry_us
from raftudp.formats.wire.parts import PartReceiver, TransferKey, Unacknowledged

UNANSWERED_MAXIMUM: Final = 6
"""The maximum number of times in a row that an acknowledgement is resent to a replica up to version
0.4. If still no part arrives, the incomplete answer is dropped.
"""
GAP_PAUSE_US: Final = 5_000
"""Delay before missing parts of an answer are reported to a replica up to version 0.4. Such a
replica sends the missing parts again for each acknowledgement.
"""


class _Reminder:
    """The timer that repeats the acknowledgement of one answer."""

    def __init__(self, server: str) -> None:
        self.server = server
        self.timer: Timer | None = None
        self.unanswered_count = 0
        self.is_pausing = False
        """Whether parts of the answer are missing, and the acknowledgement that reports them is
        being delayed by `GAP_PAUSE_US`.
        """


class PulledParts:
    """Repeats the acknowledgements of a session's incomplete answers, so that replicas up to
    version 0.4 send the remaining parts.
    """

    def __init__(
        self,
        receiver: PartReceiver,
        unacknowledged: Unacknowledged[tuple[str, bytes]],
        timers: Timers,
        random: Random,
    ) -> None:
        self._receiver = receiver
        self._unacknowledged = unacknowledged
        self._timers = timers
        self._random = random
        self._reminders: dict[TransferKey, _Reminder] = {}

    def pull(self, server: str, key: TransferKey, now_us: int) -> None:
        """Schedule the acknowledgement of a part that has arrived, which makes the server send any
        remaining parts.
        """
        if key not in self._receiver:
            self._unacknowledged.add((server, key[0]), key[1], 0, now_us)
            ended = self._reminders.pop(key, None)
            if ended is not None and ended.timer is not None:
                ended.timer.cancel()
            return

        reminder = self._reminders.setdefault(key, _Reminder(server))
        reminder.unanswered_count = 0
        arrived = self._receiver.arrived(key)
        if not arrived & (arrived + 1):  # no gap
            self._ask_for_more(key, reminder, now_us)
        elif not reminder.is_pausing:
            reminder.is_pausing = True
            self._remind_at(now_us + GAP_PAUSE_US, key, reminder)

    def _ask_for_more(self, key: TransferKey, reminder: _Reminder, now_us: int) -> None:
        self._unacknowledged.add((reminder.server, key[0]), key[1], 0, now_us)
        reminder.is_pausing = False
        self._remind_at(now_us + retry_us(reminder.unanswered_count, self._random), key, reminder)

    def _remind_at(self, when_us: int, key: TransferKey, reminder: _Reminder) -> None:
        def remind(now_us: int) -> None:
            reminder.unanswered_count += 1
            if reminder.unanswered_count <= UNANSWERED_MAXIMUM:
                self._ask_for_more(key, reminder, now_us)
            else:
                self._receiver.drop(key)
                del self._reminders[key]

        if reminder.timer is not None:
            reminder.timer.cancel()
        reminder.timer = self._timers.schedule(when_us, remind)
