"""A replica repeats a command that lacked memory after pauses that grow."""

from itertools import pairwise
from typing import Any

import pytest

from raftudp.core.store.commands import Call
from raftudp.formats.wire.admin_messages import StartMachine
from tests.core.store.words_machine import Words
from tests.in_memory_cluster import InMemoryCluster

SECOND = 1_000_000


@pytest.mark.parametrize(("duration_us", "expected_s"), [(0, [1, 2, 4]), (300_000, [3, 6, 12])])
def test_each_command_begins_with_the_shortest_pause(
    monkeypatch: pytest.MonkeyPatch, duration_us: int, expected_s: list[int]
) -> None:
    attempts_us: list[int] = []

    class Short(Words):
        """Only the fourth attempt has enough memory on the follower."""

        def apply(self, command: bytes) -> bytes:
            if is_follower and command == word:
                attempts_us.append(cluster.now_us)
                if len(attempts_us) < 4:
                    cluster.now_us += duration_us
                    raise MemoryError
            return b""

    cluster = InMemoryCluster(3, machine=Short).create_cluster()
    client = cluster.connect()
    client.command(cluster.leader(), StartMachine())
    follower = cluster.follower()
    is_follower = False
    iterate = follower.iterate

    def iterate_follower(*arguments: Any) -> None:
        nonlocal is_follower
        is_follower = True
        iterate(*arguments)
        is_follower = False

    monkeypatch.setattr(follower, "iterate", iterate_follower)

    for word in (b"first", b"second"):
        attempts_us.clear()
        client.execute(Call(word))
        cluster.run((sum(expected_s) + 2) * SECOND)

        pauses_us = [later - earlier - duration_us for earlier, later in pairwise(attempts_us)]
        assert [pause_us // SECOND for pause_us in pauses_us] == expected_s
