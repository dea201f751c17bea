"""The connection between a session and its socket."""

import select
from contextlib import closing

import pytest

from raftudp.client.calls import get, put
from raftudp.client.connection.link import READS_AT_A_TIME, WRITES_AT_A_TIME, Link
from raftudp.client.requests import ClientOperation
from raftudp.client.results import Found, Written
from raftudp.client.session.client_session import Completion
from raftudp.common.clock import monotonic_us
from raftudp.diagnosis.environment import places_of
from tests.suites.integration.scripted_servers import KEY, ScriptedServers


def link_to(servers: str | list[str]) -> closing[Link]:
    return closing(Link(servers, KEY, places_of(None, None), lambda: None, lambda _: None))


def submit(link: Link, operation: ClientOperation) -> int:
    now_us = monotonic_us()
    return link.submit(operation, now_us, now_us + 60_000_000)


def test_the_process_id_does_not_reveal_the_client_id(silent_server: str) -> None:
    """Otherwise an application could write in the session of an administrator."""
    with link_to(silent_server) as link:
        client_id = link.session._writes.idle_session().client_id
        assert client_id[-8:] not in link._identity.instance_id


@pytest.mark.parametrize(
    ("operation", "group"),
    [(put("key", "value"), WRITES_AT_A_TIME), (get("key", stale=False), READS_AT_A_TIME)],
    ids=["writes", "reads"],
)
def test_many_operations_are_sent_while_others_are_submitted(
    operation: ClientOperation, group: int, silent_server: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The servers do not wait until the caller has submitted everything. A few operations are
    sent together, at the end of the turn.
    """
    with link_to(silent_server) as link:
        sent_after: list[int] = []
        handles: list[int] = []
        send = link.send
        monkeypatch.setattr(link, "send", lambda now: (sent_after.append(len(handles)), send(now)))
        for _ in range(2 * group + 10):
            handles.append(submit(link, operation))  # noqa: PERF401  # read by the patched method
        link.turn()
        assert sent_after == [group - 1, 2 * group - 1, len(handles)]


def run(link: Link, operation: ClientOperation) -> Completion:
    """Run one operation with `turn`."""
    submit(link, operation)
    while not (completions := link.turn()):
        select.select([link.socket], [], [], link.wait_s())
    (completion,) = completions
    return completion


def test_a_single_answer_can_be_received_by_itself(monkeypatch: pytest.MonkeyPatch) -> None:
    """One datagram completes the only operation. Two operations don't use the fast path.

    The clock stands still, because a repeated request would get a second answer.
    """
    start_us = monotonic_us()
    for module in (Link.__module__, __name__):
        monkeypatch.setattr(f"{module}.monotonic_us", lambda: start_us)
    with ScriptedServers(1) as servers, link_to(servers.addresses) as link:
        run(link, put("key", "1"))
        run(link, put("key", "2"))
        for operation, kind in ((put("key", "3"), Written), (get("key", stale=False), Found)):
            handle = submit(link, operation)
            link.send(start_us)
            select.select([link.socket], [], [])
            assert link.session.awaits_answer
            link.receive_datagrams(1)
            ((completed_handle, value),) = link.session.take_completions()
            assert (completed_handle, type(value)) == (handle, kind)
        handles = [submit(link, get(key, stale=False)) for key in ("key", "other")]
        link.send(start_us)
        select.select([link.socket], [], [])
        assert not link.session.awaits_answer
        completed = link.session.take_completions()
        while len(completed) < 2:
            select.select([link.socket], [], [], link.wait_s())
            completed += link.turn()
        assert sorted(handle for handle, _ in completed) == handles
