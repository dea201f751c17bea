"""Group commit: lets the writes of many callers wait for each other, so that they share a round.

A round of Raft wakes each replica, syncs each disk, and then wakes the watches. That costs as much
as tens of puts. For example, 40 callers write. The leader then collects 30 writes before it begins
a round, unless they take too long to arrive.

A write that waits here is neither accepted nor refused. To all other code, it is still on the
network. So no safety rule depends on this file.
"""

from __future__ import annotations

from collections.abc import Sequence, Sized
from typing import Final

from raftudp.core.consensus.state import NEVER
from raftudp.formats.encoding.records import is_plain_write
from raftudp.formats.wire.client_messages import Write
from raftudp.limits import KIB
from raftudp.server.replica.received import ReceivedRequest

CALLERS_MINIMUM: Final = 5
"""Fewer callers never wait."""
CALLERS_DECAY: Final = 15 / 16
"""The estimate of the callers falls by this factor with each round."""
AWAITED_SHARE: Final = 3 / 4
"""A round waits for this share of the callers. So it does not wait for the slowest ones."""
FULL_COMMANDS: Final = 64
FULL_BYTES: Final = 64 * KIB
"""A larger group saves little, and would leave the followers idle."""
INTERVAL_US_MAXIMUM: Final = 5_000
"""A wait ends at most this long after the previous round. So in a quiet cluster none waits."""
SILENT_GAPS: Final = 4
"""Writes have stopped arriving after so many times the usual gap between two of them."""
AVERAGED_GAPS: Final = 16
EQUAL_WAITS: Final = 3
"""If so many waits in a row time out with the same number of callers, there are no others."""
ALONE_US: Final = 50_000
"""A client process counts as the only one if no other has written for so long."""


class GroupCommit:
    """The writes that wait for the next round."""

    def __init__(self, unanswered: Sized) -> None:
        """`unanswered` has the commands of earlier rounds that are not applied yet."""
        self._unanswered = unanswered
        self._group: list[ReceivedRequest] = []
        self._commands = self._size_bytes = 0
        self.due_us = NEVER
        """When `admit` must be called again."""
        self._callers = 0.0
        """The most commands that were recently here at the same time. A gateway is one client
        with many callers, so the number of clients says little.
        """
        self._timed_out: list[int] = []
        """The number of callers in each of the latest rounds, as long as all waits time out."""
        self._gap_us = 0.0
        """The average time between two commands."""
        self._round_us = self._arrival_us = self._other_process_us = -NEVER
        self._process = b""
        """The sender of the latest write."""

    def admit(self, requests: Sequence[ReceivedRequest], now_us: int) -> Sequence[ReceivedRequest]:
        """Take new requests. Returns those to handle now: all that are not writes, and the whole
        group if its round begins.
        """
        commands: list[bytes] = []
        for origin, request, _ in requests:
            if type(request) is Write:
                commands += request.commands
                if origin.process != self._process:
                    self._process, self._other_process_us = origin.process, self._arrival_us
        if commands:
            self._note_arrival(commands, now_us)
        if now_us >= self.due_us:
            return [*self._take_group(now_us), *requests]
        if not commands:
            return requests
        self._group += [one for one in requests if type(one.request) is Write]
        return [one for one in requests if type(one.request) is not Write]

    def _note_arrival(self, commands: list[bytes], now_us: int) -> None:
        """Update the estimates, and decide when the next round begins."""
        self._commands += len(commands)
        self._size_bytes += sum(map(len, commands))
        self._callers = max(self._callers, self._commands + len(self._unanswered))
        silent_us, self._arrival_us = min(now_us - self._arrival_us, INTERVAL_US_MAXIMUM), now_us
        self._gap_us = (AVERAGED_GAPS * self._gap_us + silent_us) / (AVERAGED_GAPS + len(commands))
        self.due_us = now_us
        if self._expects_more(now_us) and all(map(is_plain_write, commands)):
            silence_us = int(SILENT_GAPS * self._gap_us)
            self.due_us = min(now_us + silence_us, self._round_us + INTERVAL_US_MAXIMUM)

    def _expects_more(self, now_us: int) -> bool:
        return (
            self._callers >= CALLERS_MINIMUM
            and self._commands < min(AWAITED_SHARE * self._callers, FULL_COMMANDS)
            and self._size_bytes < FULL_BYTES
            and now_us > self._round_us  # otherwise a round begins in this iteration anyway
            # A single program that has all its answers may now wait only for this one.
            and (now_us < self._other_process_us + ALONE_US or len(self._unanswered) > 0)
        )

    def _take_group(self, now_us: int) -> list[ReceivedRequest]:
        callers = self._commands + len(self._unanswered)
        has_timed_out = now_us > self._arrival_us
        self._timed_out = [*self._timed_out, callers][-EQUAL_WAITS:] if has_timed_out else []
        if (has_timed_out and callers == 1) or self._timed_out.count(callers) == EQUAL_WAITS:
            self._callers = 0  # the other callers have gone
        elif now_us > self._round_us:
            self._callers *= CALLERS_DECAY
        group, self._group = self._group, []
        self._commands = self._size_bytes = 0
        self._round_us, self.due_us = now_us, NEVER
        return group
