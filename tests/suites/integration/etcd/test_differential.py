"""A real etcd and raftudp get the same random requests, and must give the same answers.

`ETCD_SEEDS=1-200` runs more seeds.
"""

import json
import os
import queue
import threading
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from itertools import zip_longest
from typing import Any

import grpc
import pytest

from raftudp.gateways.etcd.protocol.messages import pb
from raftudp.limits import KEY_BYTES_MAXIMUM
from tests.gateways.etcd.json_cases import ACCEPTED, REFUSED
from tests.suites.integration.etcd.clients import Grpc, Json, as_fields
from tests.suites.integration.etcd.random_requests import FUTURE, LEASES, Fields, RandomRequests
from tests.suites.integration.etcd.servers import real_etcd
from tests.suites.integration.http_gateway.callers import TIMEOUT_S

REQUESTS = 500
PROBE = 9_999
if _GIVEN := os.environ.get("ETCD_SEEDS"):
    _FIRST, _LAST = map(int, _GIVEN.split("-"))
    SEEDS = list(range(_FIRST, _LAST + 1))
else:
    SEEDS = [7, 8, *(pytest.param(seed, marks=pytest.mark.release) for seed in range(9, 13))]


def with_revisions(fields: Any, translate: Callable[[int], int]) -> Any:
    """A copy with other revisions, and without the parts of headers that name the cluster."""
    if isinstance(fields, list):
        return [with_revisions(each, translate) for each in fields]
    if not isinstance(fields, dict):
        return fields
    return {
        name: translate(int(one)) if name.endswith("revision") else with_revisions(one, translate)
        for name, one in fields.items()
        if name not in ("cluster_id", "member_id", "raft_term")
    }


class Side:
    """One of the two stores."""

    def __init__(self, port: int, stack: ExitStack, *, uses_json: bool) -> None:
        self._grpc = stack.enter_context(Grpc(port))
        self._client = Json(port) if uses_json else self._grpc
        self._renewals = stack.enter_context(self._grpc.stream("LeaseKeepAlive"))
        self._watches = stack.enter_context(self._grpc.stream("Watch"))
        self._responses: queue.SimpleQueue[Any] = queue.SimpleQueue()
        self._events: defaultdict[int, list[Any]] = defaultdict(list)
        threading.Thread(target=self._read_watches, daemon=True).start()
        for lease in LEASES:
            self._grpc.fields("LeaseRevoke", ID=lease)
        self._grpc("DeleteRange", key=b"\0", range_end=b"\0")
        self.revision: int = self._grpc("Put", key=b"a").header.revision
        self._grpc("Compact", revision=self.revision)
        self._watches.send(create_request={"key": b"\0", "range_end": b"\0", "prev_kv": True})
        self._wait_for(lambda response: response.created)

    def _read_watches(self) -> None:
        with suppress(grpc.RpcError):
            for response in self._watches.responses:
                self._responses.put(response)

    def _wait_for(self, is_wanted: Callable[[Any], bool]) -> Any:
        while not is_wanted(response := self._responses.get(timeout=TIMEOUT_S)):
            self._events[response.watch_id] += map(as_fields, response.events)
            assert not response.canceled
        return response

    def call(self, name: str, fields: Fields) -> Fields:
        if name == "Watch":
            self._watches.send(create_request=fields)
            return as_fields(self._wait_for(lambda response: response.created))
        if name == "cancel":
            self._watches.send(cancel_request=fields)
            return self.end_of_watch()
        if name == "LeaseKeepAlive":
            return as_fields(self._renewals.ask(**fields))
        answer = self._client.fields(name, **fields)
        self.revision = int(answer.get("header", {}).get("revision", self.revision))
        if name == "LeaseTimeToLive" and int(answer["TTL"]) > 0:
            assert 600 < int(answer.pop("TTL")) <= 900
        for unordered in answer.keys() & {"keys", "leases"}:
            answer[unordered].sort(key=str)
        return answer

    def end_of_watch(self) -> Fields:
        return as_fields(self._wait_for(lambda response: response.canceled))

    def take_events(self) -> dict[int, list[Any]]:
        """All events up to now, by watch. The latest change must be a put of the key `a`.

        etcd does not answer a request for progress while a watch is behind. All watches catch up
        together, so this first waits for a new one.
        """
        self.call("Watch", {"key": b"a", "start_revision": self.revision, "watch_id": PROBE})
        self._wait_for(lambda response: response.watch_id == PROBE)
        self.call("cancel", {"watch_id": PROBE})
        self._watches.send(progress_request={})
        assert self._wait_for(lambda one: one.watch_id == -1).header.revision == self.revision
        events = self._events
        self._events = defaultdict(list)
        return events


class Comparison:
    """Sends each request to both. The revisions of raftudp rise in larger steps."""

    def __init__(self, etcd: Side, ours: Side, requests: RandomRequests) -> None:
        self._etcd = etcd
        self._ours = ours
        self._requests = requests
        self._ours_for = {-1: -1, 0: 0, FUTURE: FUTURE, etcd.revision: ours.revision}
        requests.revisions.append(etcd.revision)
        requests.compacted = etcd.revision
        self._open_watches: list[int] = []
        self.errors: set[str] = set()

    def _assert_equal(self, theirs: Any, ours: Any, what: object) -> None:
        wanted = with_revisions(theirs, self._ours_for.__getitem__)
        got = with_revisions(ours, int)
        assert got == wanted, f"\nrequest: {what}\netcd:    {wanted}\nraftudp: {got}"

    def compare_events(self) -> None:
        self._send("Put", {"key": b"a"})
        theirs, ours = (side.take_events() for side in (self._etcd, self._ours))
        for watch_id in sorted(theirs.keys() | ours.keys()):
            for pair in zip_longest(theirs[watch_id], ours[watch_id]):
                self._assert_equal(*pair, f"watch {watch_id}")

    def step(self) -> None:
        name, fields = self._requests.next()
        if name in ("Compact", "cancel"):
            self.compare_events()  # a watch that is behind would lose events
        if name == "cancel":
            if not self._open_watches:
                return
            fields = {"watch_id": self._open_watches.pop(0)}
        self._send(name, fields)

    def _send(self, name: str, fields: Fields) -> None:
        before = self._ours.revision
        theirs = self._etcd.call(name, fields)
        ours = self._ours.call(name, with_revisions(fields, self._ours_for.__getitem__))
        if self._etcd.revision not in self._ours_for:
            assert self._ours.revision > before, (name, fields, theirs, ours)
            self._ours_for[self._etcd.revision] = self._ours.revision
            self._requests.revisions.append(self._etcd.revision)
        self._assert_equal(theirs, ours, (name, fields))
        self.errors.add(theirs.get("error", ""))
        if name == "Compact" and "error" not in theirs:
            self._requests.compacted = fields["revision"]
        if name == "Watch" and "canceled" not in theirs:
            self._watch_began(int(theirs.get("watch_id", 0)), fields.get("start_revision", 0))

    def _watch_began(self, watch_id: int, start: int) -> None:
        if 0 < start < self._requests.compacted:
            ends = (side.end_of_watch() for side in (self._etcd, self._ours))
            self._assert_equal(*ends, "compacted")
            # etcd keeps such a watch, and reports no progress on its stream, until it is cancelled.
            self._etcd.call("cancel", {"watch_id": watch_id})
        else:
            self._open_watches.append(watch_id)


@pytest.fixture(scope="module")
def etcd_port(tmp_path_factory: pytest.TempPathFactory) -> Iterator[int]:
    with real_etcd(tmp_path_factory.mktemp("etcd")) as port:
        yield port


@pytest.mark.parametrize("seed", SEEDS)
def test_answers_errors_and_events_are_those_of_etcd(etcd_port: int, port: int, seed: int) -> None:
    """Odd seeds use gRPC, even ones JSON."""
    with ExitStack() as stack:
        etcd, ours = (Side(each, stack, uses_json=seed % 2 == 0) for each in (etcd_port, port))
        comparison = Comparison(etcd, ours, RandomRequests(seed))
        for _ in range(REQUESTS):
            comparison.step()
        comparison.compare_events()
        assert len(comparison.errors) > 6, "the requests reach most errors"


@pytest.mark.parametrize(
    ("name", "fields"),
    [
        ("Txn", {"success": [{"request_range": {"key": b"a"}}] * 129}),
        (
            "Txn",
            {"compare": [{"key": b"a"}] * 128, "failure": [{"request_txn": {"compare": [{}]}}]},
        ),
        ("Txn", {"success": [{}]}),
        ("Put", {"key": b"a", "value": bytes(1_600_000)}),
        ("Put", {"key": b"a", "value": bytes(3_000_000)}),
        ("Range", {"key": b"absent", "revision": -1}),
        ("LeaseGrant", {"TTL": -5, "ID": 77}),
        ("LeaseRevoke", {"ID": 0}),
        ("LeaseTimeToLive", {"ID": 0}),
        ("Alarm", {}),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_requests_at_the_limits(etcd_port: int, client: Grpc, name: str, fields: Fields) -> None:
    """They get the answers of etcd too."""
    with Grpc(etcd_port) as etcd:
        theirs, ours = (each.fields(name, **fields) | {"header": 0} for each in (etcd, client))
    assert ours == theirs


def test_the_range_after_a_key_of_the_largest_size(etcd_port: int, port: int) -> None:
    """Programs page with the last key and a zero byte."""
    longest = b"paged/".ljust(KEY_BYTES_MAXIMUM, b"a")
    rest = {"key": longest + b"\0", "range_end": b"paged0"}
    for each in (etcd_port, port):
        with Grpc(each) as client, client.stream("Watch") as watch:
            watch.ask(create_request=rest)
            for key in (longest, b"paged/b"):
                client("Put", key=key)
            assert [item.key for item in client("Range", **rest).kvs] == [b"paged/b"]
            (response,) = client("Txn", success=[{"request_range": rest}]).responses
            assert response.response_range.count == 1
            assert [event.kv.key for event in watch.events(1)] == [b"paged/b"]
            assert client("DeleteRange", **rest).deleted == 1
            client("DeleteRange", key=longest)


def test_a_key_that_one_transaction_puts_and_deletes(etcd_port: int, port: int) -> None:
    """Only nested transactions may do that. Both events have the value from before them."""
    put = {"key": b"twice", "value": b"new"}
    delete = {"key": b"twice"}
    steps = ({"request_put": put}, {"request_delete_range": delete})
    for each in (etcd_port, port):
        with Grpc(each) as client, client.stream("Watch") as watch:
            client("Put", key=b"twice", value=b"old")
            watch.ask(create_request={"key": b"twice", "prev_kv": True})
            client("Txn", success=[{"request_txn": {"success": [step]}} for step in steps])
            found = [(event.type, event.prev_kv.value) for event in watch.events(2)]
            assert found == [(0, b"old"), (1, b"old")]


def test_watch_ids_that_the_caller_has_taken_are_skipped(etcd_port: int, port: int) -> None:
    """A request without a kind is ignored."""
    for each in (etcd_port, port):
        with Grpc(each) as client, client.stream("Watch") as watch:
            watch.send()
            created = [watch.ask(create_request={"key": b"a", "watch_id": n}) for n in (1, 0, 0)]
            assert [response.watch_id for response in created] == [1, 0, 2]


@pytest.mark.parametrize(
    "text",
    [
        "hello world!",
        "é",
        "Y",
        "YQ",
        "YQ=",
        "YQ==",
        "YQ===",
        "YQ==YQ==",
        "-_-_",
        "+/-_",
        "YWJj\nYWJj",
    ],
)
def test_json_with_bytes_that_may_not_be_base64(etcd_port: int, port: int, text: str) -> None:
    """Both refuse them, or store the same. Nested fields count too, and both forms of names."""
    put = {"key": "YQ==", "value": text}
    results = []
    for client in map(Json, (etcd_port, port)):
        client.fields("DeleteRange", key=b"a")
        statuses = [
            client.answer("/v3/kv/put", json.dumps(put))[0],
            client.answer("/v3/kv/txn", json.dumps({"failure": [{"requestPut": put}]}))[0],
        ]
        stored = [item["value"] for item in client.fields("Range", key=b"a").get("kvs", ())]
        results.append((statuses, stored))
    assert results[0] == results[1]


def test_json_is_accepted_and_refused_as_by_etcd(etcd_port: int, port: int) -> None:
    """This checks the tables of `json_cases.py`. The requests change nothing."""
    for kind, body, *_ in (*ACCEPTED, *REFUSED):
        path = "/v3/kv/range" if kind is pb.RangeRequest else "/v3/kv/txn"
        theirs, ours = (Json(each).answer(path, body)[0] for each in (etcd_port, port))
        assert theirs == ours, body
