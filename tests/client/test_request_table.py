"""What holds for every row of the table of requests."""

from typing import get_args

import pytest

from raftudp.client import admin_calls
from raftudp.client.requests import AskMachine, ClientOperation, ListKeys, Question, ReadChanges
from raftudp.client.results import Changes
from raftudp.client.session.request_table import REQUESTS, scope_of
from raftudp.errors import ClientError, NotDone
from raftudp.formats.wire import admin_messages as admin_wire
from raftudp.formats.wire import client_messages as wire
from tests.client.world import CLUSTER, NOBODY, SECOND, SessionWorld

OPERATIONS = [
    ListKeys(),
    AskMachine(b"?"),
    ReadChanges(b"", CLUSTER, 0, 0),
    Question(wire.Backup(0, bytes(16), 0)),
    Question(admin_wire.DigestRequest(0, 1), "host-1:6000"),
    admin_calls.transfer(None),
]


def test_an_answer_has_the_scope_of_a_request_for_it() -> None:
    scopes = {(answer, row.scope) for row in REQUESTS.values() for answer in row.answers}
    assert all((answer, scope_of(answer)) in scopes for answer, _ in scopes)


def test_each_request_has_a_row() -> None:
    """Parts only carry other requests."""
    requests = get_args(wire.OrdinaryRequest | admin_wire.RequestOfAdmin)
    assert set(requests) ^ set(REQUESTS) == {
        wire.Part,
        wire.PartsArrived,
        wire.UnknownRequest,
    }


@pytest.mark.parametrize("is_refused", [True, False])
@pytest.mark.parametrize("operation", OPERATIONS)
def test_a_request_ends_without_a_trace(operation: ClientOperation, is_refused: bool) -> None:
    """A permanent refusal ends it at once. An answer of another kind is ignored."""

    def script(request: wire.Request) -> list[wire.Answer] | None:
        if isinstance(request, wire.Hello):
            return None
        refusal = wire.RequestRefused((request[0],), wire.RefusalReason.FORBIDDEN, NOBODY, None)
        return [refusal if is_refused else wire.LifetimeAnswer(request[0], 1, b"", False, 0)]

    world = SessionWorld()
    world.change(script=script)
    outcome = world.ask(operation, SECOND)
    late = Changes if isinstance(operation, ReadChanges) else ClientError  # a watch goes on
    assert isinstance(outcome, NotDone if is_refused else late)
    assert ("application key" in str(outcome)) == is_refused
    left = world.session._requests
    assert not (left.by_handle or left.by_number or left.queue or left.leaderless)
