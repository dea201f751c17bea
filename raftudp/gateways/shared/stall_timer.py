"""A timeout for slow callers, which does not count long pauses of the gateway's own process."""

import asyncio
from typing import Any, Final

CHECKS_PER_TIMEOUT: Final = 6
PAUSE_S: Final = 2.0
"""How late a timer must fire for the gateway to assume that its own process was paused. Such a
pause does not count against a caller's timeout, because the caller's data may be waiting unread.
"""


class StallTimer:
    """A timeout like `asyncio.timeout` that does not count long pauses of this process. If it is
    entered again, it continues with the remaining time.
    """

    def __init__(self, timeout_s: float) -> None:
        self._left_s = timeout_s
        self._interval_s = timeout_s / CHECKS_PER_TIMEOUT

    async def __aenter__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._timeout = await asyncio.timeout(None).__aenter__()
        self._check_later()

    async def __aexit__(self, *error: Any) -> None:
        self._timer.cancel()
        self._count_time()
        await self._timeout.__aexit__(*error)

    def _check_later(self) -> None:
        self._since_s = self._loop.time()
        self._wait_s = min(self._left_s, self._interval_s)
        self._timer = self._loop.call_later(self._wait_s, self._check)

    def _count_time(self) -> None:
        if (passed_s := self._loop.time() - self._since_s) < self._wait_s + PAUSE_S:
            self._left_s = max(self._left_s - passed_s, 0)

    def _check(self) -> None:
        self._count_time()
        if self._left_s:
            self._check_later()
        else:
            self._timeout.reschedule(0)
