"""Wrong answers to clients are found when they are compared with the committed log."""

from types import SimpleNamespace
from typing import Any

import pytest

from raftudp.client.results import Change, Written
from raftudp.core.consensus.vocabulary import Cluster, Entry, EntryKind
from raftudp.core.store.commands import Command, CompareAndSet, OpenSession, Operation, Put
from raftudp.formats.encoding.records import encode_command
from raftudp.limits import CLIENT_ID_BYTES_SHOWN
from raftudp.simulation.applications.checks import check_service
from raftudp.simulation.applications.records import COUNTER, Addition, CounterMethod, Records
from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.clients.clients import CallOutcome, Done
from raftudp.simulation.clients.watchers import Watched
from raftudp.simulation.environment.event_queue import EventQueue
from raftudp.simulation.models.witness import Model, check_history, check_watch
from raftudp.simulation.schedules.scripted_cluster import CLUSTER, opened
from raftudp.simulation.users.lockers import Resource

pytestmark = pytest.mark.release

CLIENT_ID = b"c" * 16
REQUEST_ID = f"{CLIENT_ID[:CLIENT_ID_BYTES_SHOWN].hex()}-1"
PUT = Put(b"k", b"v")


def model(opened_at: int = 1) -> Model:
    """A log that opens a session at index 1, and has a write at index 2."""
    commands = Command(CLIENT_ID, 0, 0, 0, OpenSession()), Command(CLIENT_ID, opened_at, 1, 1, PUT)
    return Model([Entry(1, EntryKind.COMMAND, encode_command(each)) for each in commands])


def written(client: str) -> Done:
    return Done(client, PUT, CallOutcome.DONE, Written(2, REQUEST_ID), 0, 1, 1, 2, CLUSTER)


def test_one_entry_is_the_result_of_one_write() -> None:
    """Two equal writes need two entries."""
    check_history({CLUSTER: model()}, [written("one")])
    with pytest.raises(Violation, match="exactly once"):
        check_history({CLUSTER: model()}, [written("one"), written("other")])


def test_a_write_of_another_session_is_not_done() -> None:
    """It is in the log, but the store must not execute it."""
    with pytest.raises(Violation, match="lost write"):
        check_history({CLUSTER: model(opened_at=7)}, [written("one")])


RECOVERED = CLUSTER._replace(epoch=CLUSTER.epoch + 1)
ADD = CompareAndSet(COUNTER, None, b"5")
RIVAL = Put(COUNTER, b"0")


def log_of(*steps: Cluster | Operation) -> Model:
    """A log that opens `CLUSTER` and a session. Each step opens an epoch, or is a write."""
    entries = []
    for step in (CLUSTER, OpenSession(), *steps):
        if isinstance(step, Cluster):
            entries.append(Entry(1, EntryKind.OPEN, step))
        else:
            numbers = (2, 1 if step == ADD else 2, 1) if step != OpenSession() else (0, 0, 0)
            command = Command(CLIENT_ID, *numbers, step)
            entries.append(Entry(1, EntryKind.COMMAND, encode_command(command)))
    return Model(entries)


def refused_addition() -> Records:
    return Records(
        additions={5: Addition(CounterMethod.UPDATE, is_refused=True, refused_in=CLUSTER)}
    )


def test_a_refused_call_may_count_if_a_recovery_lost_its_conflict() -> None:
    models = {CLUSTER: log_of(RIVAL, ADD), RECOVERED: log_of(ADD, RECOVERED)}
    check_service(refused_addition(), models, RECOVERED)


@pytest.mark.parametrize(
    "logs",
    [
        pytest.param([(ADD,)], id="no recovery"),
        pytest.param([(ADD,), (ADD, RECOVERED)], id="committed before the recovery"),
        pytest.param([(RIVAL,), (ADD, RECOVERED)], id="no conflict was lost"),
        pytest.param([(RIVAL, ADD), (RECOVERED, ADD)], id="sent again after the recovery"),
    ],
)
def test_a_refused_call_counts_in_no_other_case(logs: list[tuple[Any, ...]]) -> None:
    models = {
        cluster: log_of(*steps) for cluster, steps in zip((CLUSTER, RECOVERED), logs, strict=False)
    }
    with pytest.raises(Violation, match="changes by 5"):
        check_service(refused_addition(), models, CLUSTER)


def test_a_write_that_was_not_done_runs_only_if_its_refusal_was_lost() -> None:
    not_done = [written("one")._replace(operation=ADD, outcome=CallOutcome.NOT_DONE, cluster=None)]
    models = {CLUSTER: log_of(), RECOVERED: log_of(ADD, RECOVERED)}
    with pytest.raises(Violation, match="reported as not done"):
        check_history(models, not_done)

    models[CLUSTER].refused.add(REQUEST_ID)  # as during a restore
    check_history(models, not_done)


@pytest.mark.parametrize("contents", [(), (Change(b"k", b"old", 2, False),)])
def test_a_watch_begins_with_the_contents_of_its_revision(contents: tuple[Change, ...]) -> None:
    """A missing key and a wrong value are found."""
    right = (Change(b"k", b"v", 2, False),)
    check_watch(model(), Watched("watcher", b"", CLUSTER, 2, 2, right))
    with pytest.raises(Violation, match="began at 2 with"):
        check_watch(model(), Watched("watcher", b"", CLUSTER, 2, 2, contents))


def test_a_lock_is_used_and_renewed_only_by_its_holder() -> None:
    """After a recovery, the earlier holder may still renew it."""
    resource = Resource(EventQueue(), opened().checks)
    lockers: list[Any] = [SimpleNamespace(name=name, has_lock=lambda _: False) for name in "ab"]
    for locker in lockers:
        resource.note_request(locker)
    resource.grant(lockers[0], 1, 0, CLUSTER)
    resource.grant(lockers[1], 2, 1, CLUSTER)
    resource.renew(lockers[0], 1, 2, CLUSTER._replace(epoch=2))
    with pytest.raises(Violation, match="a renewed 1 after 2"):
        resource.renew(lockers[0], 1, 2, CLUSTER)
    with pytest.raises(Violation, match="a has the token 2 of another"):
        resource.use(lockers[0], 2)
