"""`hasattr`, `inspect.getmembers` and `mock.create_autospec` work with each exported object."""

import asyncio
import inspect
import os
import traceback
from collections.abc import Iterator
from typing import Any
from unittest import mock

import pytest

import raftudp
from raftudp import AsyncClient, Client, LocalCluster
from raftudp_shell.shell import Shell
from tests.suites.features.both_clients import LONG_S
from tests.suites.integration.replicas import TIMEOUT_S


def inspect_all(objects: list[Any]) -> None:
    for one in objects:
        for name in dir(one):
            hasattr(one, name)
        inspect.getmembers(one)
        mock.create_autospec(one)


def unused_objects(client: Any) -> Iterator[object]:
    view = client.view("numbers/", int)
    yield from (client, client.lock("free"), client.watch("a"), client.mirror("a"))
    yield from (view, view.watch(), view.mirror(), client.queue("jobs/", int))
    yield from (client.lease(60), client.present("a", "1", ttl=60))


def works_in_a_child(objects: list[Any]) -> bool:
    """A child can't use the locks, leases and watches of its parent."""
    if (child := os.fork()) == 0:
        try:
            inspect_all(objects)
        except BaseException:
            traceback.print_exc()
            os._exit(1)
        os._exit(0)
    return os.waitpid(child, 0)[1] == 0


def test_the_exported_classes() -> None:
    inspect_all([raftudp, *(getattr(raftudp, name) for name in raftudp.__all__)])


def test_the_objects_in_each_state() -> None:
    """Before they are used, in use, in a forked process, and after the client was closed.

    The inspection blocks the event loop for seconds, so the lock must last without a renewal.
    """
    seen: list[Any] = []

    def use(client: Client) -> None:
        seen.extend(unused_objects(client))
        seen.extend([client.put("a", "1"), client.get("a"), client.list(), client.delete("b")])
        seen.extend([client.compare_and_set("a", "0", "1"), client.transact(put={"b": "1"})])
        seen.extend([*client.status(timeout=TIMEOUT_S), client.explain(timeout=TIMEOUT_S)])
        seen.extend([client.compare(), client.store("ss-0")])
        jobs = client.queue("jobs/", int, ttl=LONG_S)
        jobs.put(1)
        jobs.work(seen.append, until_empty=True)
        with client.lock("n", ttl=LONG_S) as held, client.lease(LONG_S) as lease:
            seen.extend([held, lease, client.holder("n"), client.lease_info(lease), jobs.counts()])
            inspect_all(seen)
            assert works_in_a_child(seen)

    async def use_async(client: AsyncClient) -> None:
        async def note(job: object) -> None:
            own.append(job)

        own = [*unused_objects(client), await client.view("numbers/", int).mirror()]
        jobs = client.queue("jobs/", int, ttl=LONG_S)
        await jobs.put(1)
        await jobs.work(note, until_empty=True)
        async with client, client.lock("n", ttl=LONG_S) as held, client.lease(LONG_S) as lease:
            own.extend([held, lease])
            inspect_all(own)
            assert works_in_a_child(own)
        seen.extend(own)

    with LocalCluster(1) as cluster, cluster.client(timeout=TIMEOUT_S) as client:
        use(client)
        second = AsyncClient(cluster.addresses, key_file=cluster.key_file, timeout=TIMEOUT_S)
        asyncio.run(use_async(second))
    inspect_all([*seen, cluster])


def test_the_advice_to_start_a_replica_names_the_state_machine(
    other: Client, capsys: pytest.CaptureFixture[str]
) -> None:
    """The replica of these tests runs one."""
    Shell(other).onecmd("member add new")

    told = capsys.readouterr().err
    assert "state machine in place of MODULE:CLASS" in told
    assert told.endswith(" --machine MODULE:CLASS\n")
