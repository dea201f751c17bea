"""Many Python clients mirror one prefix. Each write follows when all have the one before.

It prints the replicas' processor time for one event, in microseconds. It also runs with the
previous release.
"""

import asyncio
import time
from argparse import Namespace
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path

from raftudp import AsyncClient
from tests.suites.performance.measuring import parser_for, processor_s

TIMEOUT_S = 60
WARM_UP_WRITES = 3


class Mirrors:
    """Follows which value each mirror has."""

    def __init__(self, count: int) -> None:
        self._values: list[bytes | None] = [None] * count
        self._events = 0
        self._has_all = asyncio.Event()

    def note(self, number: int, contents: dict[bytes, bytes]) -> None:
        if not contents:
            return  # the mirror has begun

        (self._values[number],) = contents.values()
        self._events += 1
        if self._events == len(self._values):
            self._has_all.set()

    async def wait_for(self, value: bytes) -> None:
        """Wait until each mirror has reported exactly one change, which must have this value."""
        await asyncio.wait_for(self._has_all.wait(), TIMEOUT_S)
        if self._events != len(self._values) or set(self._values) != {value}:
            raise SystemExit("a mirror has not got one event for each write")
        self._events = 0
        self._has_all.clear()


async def measure(options: Namespace) -> float:
    prefix = f"mirrored-{time.monotonic_ns()}/"
    mirrors = Mirrors(options.count)
    new_client = partial(AsyncClient, options.servers, key_file=options.key_file, timeout=TIMEOUT_S)
    async with AsyncExitStack() as opened:
        for number in range(options.count):
            client = await opened.enter_async_context(new_client())
            mirror = client.mirror(prefix, on_change=partial(mirrors.note, number))
            await opened.enter_async_context(mirror)
        writer = await opened.enter_async_context(new_client())

        async def write() -> None:
            value = b"%064d" % time.monotonic_ns()
            await writer.put(f"{prefix}key", value)
            await mirrors.wait_for(value)

        for _ in range(WARM_UP_WRITES):
            await write()

        writes = 0
        before_s = processor_s(options.processes)
        end_s = time.monotonic() + options.seconds
        while time.monotonic() < end_s:
            await write()
            writes += 1

        used_s = processor_s(options.processes) - before_s
        return used_s / (writes * options.count) * 1e6


def main() -> None:
    parser = parser_for(__doc__)
    parser.add_argument("--servers", required=True)
    parser.add_argument("--key-file", type=Path, required=True)
    parser.add_argument("--count", type=int, default=200)
    parser.add_argument("--seconds", type=float, default=2)
    parser.add_argument("--processes", type=int, nargs="+", required=True, help="of the replicas")
    print(asyncio.run(measure(parser.parse_args())))


if __name__ == "__main__":
    main()
