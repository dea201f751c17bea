"""The exact fields that programs rely on. See raftudp/docs/reference/json-output.md."""

from typing import Any

import pytest

from raftudp import Client
from raftudp.errors import NotDone, OutcomeUnknown
from raftudp.formats.wire.client_messages import Follower
from tests.in_memory_cluster import CLUSTER, InMemoryCluster, one_replica
from tests.shell.clusters import (
    MEMBERSHIP,
    change_answers,
    three_replicas,
    with_keys,
    without_leader,
)
from tests.shell.running import Captured, failing, printed_json

STATUS_FIELDS = [
    *("name", "role", "term", "leader", "commit_index", "last_applied", "last_log_index"),
    *("incarnation", "cluster_id", "epoch", "durability", "state", "uptime_s", "membership"),
    *("version", "level"),
]
DATA_FIELDS = ["keys", "data_bytes", "data_memory_bytes", "data_bytes_maximum"]
SUBMIT_FIELDS = ["operation", "key", "value", "revision", "outcome"]


def test_status_has_one_object_for_each_server(capsys: Captured) -> None:
    """Exactly these fields.

    Only the leader has `followers`, and a silent server has only `name` and `error`.
    """
    followers = [Follower("ss-1", 4, 0, 250, 12_500)]
    cluster = three_replicas(stopped={"ss-2"}, version="0.13.0")
    change_answers(cluster, "ss-0", followers=followers)
    leader, follower, silent = printed_json(capsys, cluster, "status")
    assert list(leader) == [*STATUS_FIELDS, "followers", *DATA_FIELDS]
    assert list(follower) == [*STATUS_FIELDS, *DATA_FIELDS]
    assert list(silent) == ["name", "error"]
    assert silent["name"] == "ss-2"
    assert leader["cluster_id"] == CLUSTER.cluster_id.hex()
    assert leader["epoch"] == 1
    assert leader["version"] == "0.13.0"
    assert follower["incarnation"] == MEMBERSHIP.members[1].instance_id.hex()
    assert leader["membership"][0] == {
        "name": "ss-1",
        "incarnation": MEMBERSHIP.members[1].instance_id.hex(),
        "voter": True,
        "address": "127.0.0.1:6001",
    }
    assert leader["followers"][0] == {
        "name": "ss-1",
        "match_index": 4,
        "lag_entries": 0,
        "rtt_ms": 0.25,
        "last_heard_ms": 12.5,
        "loss": None,
        "blocks": None,
    }


def test_status_of_one_that_was_removed_says_so(capsys: Captured) -> None:
    """Only then, the object has the field `removed`."""
    cluster = change_answers(three_replicas(), "ss-0", is_dismissed=True)
    removed, other, _ = printed_json(capsys, cluster, "status")
    assert removed["removed"] is True
    assert "removed" not in other


def test_status_of_one_server_has_the_same_fields(idle: Client, capsys: Captured) -> None:
    """NAME only selects the object."""
    (one,) = printed_json(capsys, idle, "status ss-1")
    assert list(one) == [*STATUS_FIELDS, *DATA_FIELDS]
    (silent,) = printed_json(capsys, three_replicas(stopped={"ss-1"}), "status ss-1", fails=True)
    assert list(silent) == ["name", "error"]


def test_an_unknown_leader_is_null(capsys: Captured) -> None:
    """An empty string could be mistaken for a name."""
    assert (
        printed_json(capsys, without_leader(three_replicas()), "status ss-1")[0]["leader"] is None
    )


def numbers(created: int | None) -> dict[str, int | None]:
    """Those of a key that was written once, or of an absent one."""
    return {"create_revision": created, "version": created and 1, "lease": None}


def test_submit_has_these_fields(capsys: Captured) -> None:
    """Every operation has these five. Reads and deletes also say whether the key existed."""
    written, read, missing, deleted, absent = printed_json(
        capsys,
        one_replica(),
        *("sub w a 1", "sub r a", "sub r b", "sub d a", "sub d a"),
    )
    assert written == dict(zip(SUBMIT_FIELDS, ("write", "a", "1", 6, "done"), strict=True))
    fields = (*SUBMIT_FIELDS, "found")
    assert read == dict(zip(fields, ("read", "a", "1", 6, "done", True), strict=True)) | numbers(6)
    assert missing == dict(
        zip(fields, ("read", "b", None, None, "done", False), strict=True)
    ) | numbers(None)
    assert deleted == dict(zip(fields, ("delete", "a", None, 7, "done", True), strict=True))
    assert absent == dict(zip(fields, ("delete", "a", None, 7, "done", False), strict=True))


def test_compare_says_whether_it_was_done(capsys: Captured) -> None:
    """A different value is an outcome, not an error."""
    _, done, not_done = printed_json(
        capsys, one_replica(), "sub w a 1", "sub c a 1 2", "sub c a 1 3", fails=True
    )
    assert done == dict(zip(SUBMIT_FIELDS, ("compare", "a", "2", 7, "done"), strict=True))
    assert not_done == dict(
        zip(SUBMIT_FIELDS, ("compare", "a", "3", None, "not done"), strict=True)
    )


def test_a_list_is_one_object(capsys: Captured) -> None:
    """It has the fields of `submit`, and the keys in `items`."""
    _, _, listed = printed_json(capsys, one_replica(), "sub w a 1", "sub w b 2", "sub l a")
    assert set(listed) == {*SUBMIT_FIELDS, "items"}
    assert (listed["key"], listed["revision"]) == ("a", 7)
    assert listed["items"] == [{"key": "a", "value": "1", "revision": 6, **numbers(6)}]


def test_store_has_one_object_for_each_server(capsys: Captured) -> None:
    """With its index, revision and keys. If a server does not answer: null and an error."""
    _, *stores = printed_json(capsys, three_replicas(stopped={"ss-1"}), "sub w a 1", "store")
    items = [{"key": "a", "value": "1", "revision": 6, **numbers(6)}]
    assert stores[0] == {"name": "ss-0", "applied_index": 6, "revision": 6, "items": items}
    silent = "127.0.0.1:6001 did not answer"
    assert stores[1].pop("error").startswith(silent)
    assert stores[1] == {"name": "ss-1", **NO_STORE}
    assert stores[2]["name"] == "ss-2"


def test_binary_data_is_base64(capsys: Captured) -> None:
    """Keys and values that are not UTF-8 are objects."""
    cluster = with_keys({b"\xff": b"\x00\xfe"})
    (listed,) = printed_json(capsys, cluster, "sub l")
    assert listed["items"] == [
        {"key": {"base64": "/w=="}, "value": {"base64": "AP4="}, "revision": 6, **numbers(6)}
    ]


def test_binary_data_from_a_pipe_is_stored_unchanged(capsys: Captured) -> None:
    """A pipe can have any bytes."""
    cluster = one_replica()
    typed = b"sub w k \xff".decode("utf-8", "surrogateescape")
    (written,) = printed_json(capsys, cluster, typed)
    assert cluster.value(b"k") == b"\xff"
    assert written["value"] == {"base64": "/w=="}


@pytest.mark.parametrize(
    ("failure", "outcome"),
    [(NotDone("no"), "not done"), (OutcomeUnknown("timed out", "7"), "unknown")],
)
def test_a_failed_submit_says_its_outcome(
    idle: Client, capsys: Captured, failure: Exception, outcome: str
) -> None:
    """The five fields and the error. If the outcome is unknown, also the ID of the request."""
    with failing(failure, "compare_and_set"):
        (failed,) = printed_json(capsys, idle, "sub c k 1 2", fails=True)
    expected = ("compare", "k", "2", None, outcome)
    assert {name: failed[name] for name in SUBMIT_FIELDS} == dict(
        zip(SUBMIT_FIELDS, expected, strict=True)
    )
    assert failed["error"] == str(failure)
    assert failed.get("request_id") == ("7" if outcome == "unknown" else None)


@pytest.fixture(scope="module")
def leaderless() -> InMemoryCluster:
    return without_leader(three_replicas(stopped={"ss-1"}))


NO_STORE = dict.fromkeys(("applied_index", "revision", "items"))
NOBODY = {"name": None, "address": None, "term": None}
NO_SUBMIT = dict.fromkeys(("operation", "key", "value", "revision")) | {"outcome": "not done"}


@pytest.mark.parametrize(
    ("line", "fields"),
    [
        ("submit write a", NO_SUBMIT | {"operation": "write", "key": "a"}),
        ("submit write a b c", NO_SUBMIT | {"operation": "write", "key": "a", "value": "b"}),
        ('submit write a "b', NO_SUBMIT | {"operation": "write", "key": "a", "value": "b"}),
        ("submit compare a 1", NO_SUBMIT | {"operation": "compare", "key": "a"}),
        ("submit delete", NO_SUBMIT | {"operation": "delete", "found": None}),
        ("submit read", NO_SUBMIT | {"operation": "read", "found": None, **numbers(None)}),
        ("submit list a b", NO_SUBMIT | {"operation": "list", "key": "a", "items": None}),
        ("submit list", NO_SUBMIT | {"operation": "list", "key": "", "items": None}),
        ("submit", NO_SUBMIT),
        ("submit nonsense a", NO_SUBMIT),
        ("store ss-1", {"name": "ss-1", **NO_STORE}),
        ("store nobody", {"name": "nobody", **NO_STORE}),
        ("stop ss-1", {"operation": "stop", "name": "ss-1", "outcome": "not done"}),
        ("stop", {"operation": "stop", "name": None, "outcome": "not done"}),
        ("leader transfer", {"operation": "leader transfer", "name": None, "outcome": "not done"}),
        ("leader", NOBODY),
        ("leader nonsense", NOBODY),
        ("status nobody", {"name": "nobody"}),
        ("compare more", dict.fromkeys(("equal", "index", "different", "servers"))),
        ("locks", dict.fromkeys(("name", "owner", "token", "left_s"))),
        (
            "unlock a",
            dict.fromkeys(("owner", "token", "found"))
            | {"operation": "unlock", "name": "a", "outcome": "not done"},
        ),
        ("lease nonsense", {"lease": None}),
        (
            "lease grant",
            dict.fromkeys(("lease", "ttl_s", "left_s"))
            | {"operation": "lease grant", "outcome": "not done"},
        ),
        ("level raise now", {"operation": "level raise", "level": None, "outcome": "not done"}),
        ("nonsense", {}),
        ("help nonsense", {}),
        ("'", {}),
    ],
)
def test_a_failed_command_has_its_fields_and_an_error(
    capsys: Captured, leaderless: InMemoryCluster, line: str, fields: dict[str, Any]
) -> None:
    """It has the same fields as after a success. Unknown values are null."""
    with failing(NotDone("no"), "get", "list", "read_page"):
        (failed,) = printed_json(capsys, leaderless, line, fails=True)
    assert failed.pop("error")
    assert failed == fields
