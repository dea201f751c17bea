"""Threads that write all the time, and the results of their writes."""

import threading
import time
from dataclasses import dataclass, field

from raftudp import Client, ClientError, OutcomeUnknown
from raftudp.errors import NotDone


@dataclass
class Told:
    """The results of one writer. Each key is written once."""

    acknowledged: dict[str, int] = field(default_factory=dict)
    """Revisions by key."""
    times: list[float] = field(default_factory=list)
    """The time of each acknowledgement."""
    unknown: list[str] = field(default_factory=list)
    not_done: list[str] = field(default_factory=list)


class Writers:
    """Threads that write new keys through one client until they are stopped."""

    def __init__(self, client: Client, threads: int, prefix: str = "w", pause_s: float = 0) -> None:
        """`prefix` begins the keys of these writers, and of no others."""
        self._client = client
        self.prefix = prefix
        self._pause_s = pause_s
        self._stop = threading.Event()
        self.told = [Told() for _ in range(threads)]
        self._threads = [
            threading.Thread(target=self._write, args=(number, told), daemon=True)
            for number, told in enumerate(self.told)
        ]

    def __enter__(self) -> Writers:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        for thread in self._threads:
            thread.join()

    def _write(self, number: int, told: Told) -> None:
        count = 0
        while not self._stop.wait(self._pause_s):
            count += 1
            key = f"{self.prefix}{number}-{count}"
            try:
                written = self._client.put(key, f"value of {key}")
            except OutcomeUnknown:
                told.unknown.append(key)
            except NotDone:
                told.not_done.append(key)
            except ClientError as error:
                raise AssertionError(f"a write ends otherwise: {error!r}") from error
            else:
                told.acknowledged[key] = written.revision
                told.times.append(time.monotonic())

    @property
    def acknowledged(self) -> dict[str, int]:
        """All acknowledged writes: revisions by key."""
        copies = [told.acknowledged.copy() for told in self.told]  # the writers continue
        return {key: revision for copy in copies for key, revision in copy.items()}

    def wait_for_more(self, count: int, timeout_s: float) -> float:
        """Wait for this number of further acknowledgements.

        Returns the seconds until the first one.
        """
        began = time.monotonic()
        had = len(self.acknowledged)
        while len(self.acknowledged) < had + count:
            assert time.monotonic() < began + timeout_s, "writes are no longer acknowledged"
            time.sleep(0.01)
        return min(moment for told in self.told for moment in told.times if moment > began) - began


def check_nothing_lost(client: Client, writers: Writers) -> None:
    """Every acknowledged write must exist unchanged, with the revision that was reported. Nothing
    else may exist.

    Each key was written once, so a different revision would mean that a write was applied twice.
    """
    held = {item.key.decode(): item for item in client.list(writers.prefix)}
    acknowledged = writers.acknowledged
    assert len(set(acknowledged.values())) == len(acknowledged), (
        "two writes have the same log entry"
    )
    for key, revision in acknowledged.items():
        assert key in held, f"{key} was acknowledged, but is lost"
        assert held[key].value.decode() == f"value of {key}"
        assert held[key].revision == revision, f"{key} was applied twice"
    unknown = {key for told in writers.told for key in told.unknown}
    not_done = {key for told in writers.told for key in told.not_done}
    assert not not_done & held.keys(), "writes that were reported as not done were executed"
    assert held.keys() <= acknowledged.keys() | unknown
