"""What log entries do, in a few words."""

import pytest

from raftudp.core.consensus.vocabulary import Entry, EntryKind
from raftudp.core.store import commands as c
from raftudp.core.store.keys import commands as k
from raftudp.formats.encoding.records import encode_command
from raftudp.formats.wire.admin_messages import HistoryAnswer, HistoryRequest
from raftudp.limits import INTEGER_MAXIMUM, SUMMARY_CHARACTERS, SYSTEM_PREFIX
from raftudp.server.replica.entry_summaries import summarised
from tests.in_memory_cluster import InMemoryCluster

TOKEN = SYSTEM_PREFIX + b"token/secret"


def entry(operation: c.Operation) -> Entry:
    return Entry(2, EntryKind.COMMAND, encode_command(c.Command(bytes(16), 1, 1, 1, operation)))


@pytest.mark.parametrize(
    ("operation", "summary"),
    [
        (c.Put(b"colour", bytes(9_000)), "put colour"),
        (c.Put(b"k" * 4_096, b""), "put ".ljust(SUMMARY_CHARACTERS - 3, "k") + "..."),
        (c.Delete(b"\x1b"), r"delete '\x1b'"),
        (c.Delete(b"\xff"), r"delete \xff"),
        (c.CompareAndSet(TOKEN, None, b"secret"), "compare and set (a key of the system)"),
        (
            c.Transaction((), ((b"a", b"secret"),), (TOKEN,)),
            "transaction: put a, delete (a key of the system)",
        ),
        (k.Txn((), (k.DeleteRange(b"a", b"b"),)), "transaction: delete from a"),
        (k.DeletePrefix(b"app/"), "delete prefix app/"),
        (k.RevokeLease(77), "revoke lease"),
        (c.Call(bytes(957)), "call (1,000 bytes)"),
    ],
)
def test_a_command(operation: c.Operation, summary: str) -> None:
    assert summarised([entry(operation)]) == [(2, "command", summary)]


def test_the_rest_of_a_value_is_not_taken_for_a_command() -> None:
    parts = [Entry(2, EntryKind.COMMAND_PART, b"x"), entry(c.Delete(b"secret"))]
    assert [one.summary for one in summarised(parts)] == ["", ""]


def test_only_the_first_no_op_of_a_term_begins_it() -> None:
    found = summarised([Entry(term, EntryKind.NOOP, b"") for term in (2, 2, 3)])
    assert [one.summary for one in found] == [
        "begin term 2",
        "test the followers' disks",
        "begin term 3",
    ]


def test_only_a_client_that_asks_gets_summaries(cluster: InMemoryCluster) -> None:
    """The live page does not ask, because its users may not read every key."""
    client = cluster.connect()
    for asks, count, entries in (
        (True, 2, [("open", "accept clients"), ("command", "open session")]),
        (True, 0, []),
        (False, 1, [("command",)]),
    ):
        request = HistoryRequest(client.request(), INTEGER_MAXIMUM, count, asks)
        answer = client.ask(cluster.leader(), request, HistoryAnswer)
        assert [one[1:] for one in answer.entries] == entries
