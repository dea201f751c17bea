"""A planted programming error makes data that does not fit its format. The caller and the log are
told, and the replica keeps serving. Replica and client use real sockets.
"""

import queue
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from raftudp import Client, NoAnswer, NotDone, OutcomeUnknown
from raftudp.core.consensus.messages import AddressedMessage, TimeoutNow
from raftudp.core.consensus.vocabulary import ServerId
from raftudp.core.store.keys.commands import Failure
from raftudp.core.store.keys.executor import KeyspaceExecutor
from raftudp.core.store.work import Stepwise
from raftudp.formats.encoding import cbor
from raftudp.formats.wire.admin_messages import OpenCluster
from raftudp.formats.wire.client_messages import StatusAnswer
from raftudp.formats.wire.codec import decode_message
from raftudp.formats.wire.envelope import KeyRing
from raftudp.server.replica.requests import keyspace_requests
from raftudp.server.replica.response_batcher import ResponseBatcher
from raftudp.server.runtime.log.telemetry import Telemetry
from raftudp.system.network.addresses import AddressBook
from tests.in_memory_cluster import CLUSTER
from tests.server.runtime.running_replica import ME, WAIT_S, Running


class Scene(NamedTuple):
    running: Running
    client: Client
    errors: queue.SimpleQueue[str]
    patch: pytest.MonkeyPatch

    def logged(self) -> str:
        return self.errors.get(timeout=WAIT_S)

    def spoil_reads(self, revision: object) -> None:
        add = ResponseBatcher.add_value
        self.patch.setattr(
            ResponseBatcher,
            "add_value",
            lambda one, origin, _, *rest: add(one, origin, revision, *rest),
        )


@pytest.fixture
def scene(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Scene]:
    errors: queue.SimpleQueue[str] = queue.SimpleQueue()

    def log(_: Telemetry, level: int, event: str, facts: dict[str, str], now_us: int) -> None:
        if event == "format_error":
            errors.put(f"{facts['message']} {facts['why']}")

    monkeypatch.setattr(Telemetry, "_log_limited", log)
    key_file = tmp_path / "key"
    key_file.write_text(KeyRing.generate_text(b"k" * 32))
    key_file.chmod(0o600)
    running = Running()
    try:
        running.create_cluster()
        running.wait_until_it_leads()
        running.command(OpenCluster(CLUSTER))
        with Client(f"127.0.0.1:{running.address[1]}", key_file=key_file, timeout=WAIT_S) as client:
            client.put("k", "v")
            with monkeypatch.context() as patch:
                yield Scene(running, client, errors, patch)
            assert client.get("k").value == b"v"
    finally:
        running.close()


@pytest.mark.parametrize("number", [-1, 2**63, None, object()], ids=lambda one: type(one).__name__)
def test_a_command_returns_an_invalid_number(scene: Scene, number: object) -> None:
    def increment(executor: KeyspaceExecutor, operation: Any, index: int) -> Stepwise[object]:
        executor.store.put(operation.prefix, b"-1", index)
        yield 1
        return Failure.NONE, number

    scene.patch.setattr(KeyspaceExecutor, "_execute_other", increment)
    with pytest.raises(OutcomeUnknown, match="was committed, but the replica can't encode"):
        scene.client.delete_prefix("counter")
    assert f"its result can't be encoded. a receipt has {number!r}," in scene.logged()
    assert scene.client.get("counter").value == b"-1"


def test_the_client_cannot_decode_a_receipt(scene: Scene) -> None:
    scene.patch.setattr(keyspace_requests, "encode_result", lambda *_: cbor.encode((0,)))
    with pytest.raises(OutcomeUnknown, match="was committed, but this client can't decode"):
        scene.client.delete_prefix("counter")


def test_the_answer_of_a_read_cannot_be_encoded(scene: Scene) -> None:
    scene.spoil_reads(object())
    with pytest.raises(NotDone, match="can't encode its answer"):
        scene.client.get("k")
    assert "ReadAnswer can't be encoded" in scene.logged()


def test_the_client_cannot_decode_the_answer_of_a_read(scene: Scene) -> None:
    scene.spoil_reads(-1)
    for timeout in (0.2, 2, 20):  # on a busy machine, no answer may arrive in time
        with pytest.raises(NoAnswer) as raised:
            scene.client.get("k", timeout=timeout)
        if "ss-0 sent an answer that this client can't decode" in str(raised.value):
            return
    raise raised.value


@pytest.mark.parametrize("fields", [{"term": -1}, {"version": "\ud800"}, {"version": "v" * 2**23}])
def test_a_question_gets_an_invalid_answer(scene: Scene, fields: dict[str, Any]) -> None:
    add = ResponseBatcher.add

    def spoil(responses: ResponseBatcher, origin: Any, answer: Any) -> None:
        add(
            responses, origin, answer._replace(**fields) if type(answer) is StatusAnswer else answer
        )

    scene.patch.setattr(ResponseBatcher, "add", spoil)
    address = f"127.0.0.1:{scene.running.address[1]}"
    (error,) = scene.client.ask_status([address], timeout=WAIT_S).values()
    assert isinstance(error, NotDone) and "can't encode its answer" in str(error)
    assert "StatusAnswer can't be encoded" in scene.logged()


@pytest.mark.parametrize("invalid", [TimeoutNow(object()), ME], ids=["field", "class"])
def test_only_the_invalid_message_of_a_batch_is_dropped(scene: Scene, invalid: Any) -> None:
    running = scene.running
    peer = ServerId("ss-1", b"p" * 16)
    batch = [AddressedMessage(ME, peer, CLUSTER, one) for one in (invalid, TimeoutNow(7))]
    address = ("127.0.0.1", running.client.getsockname()[1])
    loop = running.loop
    scene.patch.setattr(AddressBook, "address_of", lambda *_: address)
    scene.patch.setattr(loop, "_run_periodic_tasks", lambda: loop._transport.send_messages(batch))
    loop.request_periodic_tasks()
    arrived = running._decryptor.decrypt(running.client.recv(65_535))
    assert decode_message(arrived.body) == TimeoutNow(7)
    assert f"The message {type(invalid).__name__} can't be encoded" in scene.logged()
