"""A repeated request runs once, and that of a caller that has gone does not run."""

from typing import Any

import pytest

from raftudp.client.requests import Get, Question
from raftudp.core.store.commands import Delete, Put, PutWithTtl
from raftudp.errors import NotDone, OutcomeUnknown, StoreFull
from raftudp.gateways.shared.quota import Reservation
from raftudp.limits import HTTP_BUFFER_BYTES_MAXIMUM, HTTP_SMALL_BYTES, HTTP_TRANSFER_TIMEOUT_S
from tests.gateways.http.world import GatewayWorld, Served
from tests.in_memory_async_client import Pause, failing, no_fault

NAMED = {"Idempotency-Key": "first"}


def is_put(operation: Any) -> bool:
    return isinstance(operation, Put)


def writes_record(operation: Any) -> bool:
    return isinstance(operation, PutWithTtl)


def test_a_late_attempt_does_not_undo_a_newer_write(http: Served, world: GatewayWorld) -> None:
    """It gets the answer of the attempt that was executed."""
    paused = world.gateway()
    pause = paused.client.before = Pause(lambda _: True)
    late = paused.begin("PUT /v1/keys/a", b"old", NAMED)
    world.until(lambda: pause.is_reached)
    first = http("PUT /v1/keys/a", b"old", NAMED)
    http("PUT /v1/keys/a", b"new")
    pause.resume()
    again = late.answer()
    assert (again.body, again.headers["etag"]) == (first.body, first.headers["etag"])
    assert again.headers["idempotent-replayed"] == "true"
    assert world.store.value(b"a") == b"new"


def test_an_attempt_does_not_overtake_one_that_is_running(
    http: Served, world: GatewayWorld
) -> None:
    """Its answer is unknown, because the first one may still write. The first one goes on
    although its caller has gone.
    """
    pause = http.client.before = Pause(is_put)
    first = http.begin("PUT /v1/keys/a", b"1", NAMED)
    world.until(lambda: pause.is_reached)
    first.socket.close()
    assert world.gateway(timeout_s=0.02)("PUT /v1/keys/a", b"1", NAMED).status == 504
    assert world.store.value(b"a") is None
    second = world.gateway().begin("PUT /v1/keys/a", b"1", NAMED)
    pause.resume()
    assert second.answer()["revision"] == world.store.leader().state.get(b"a").revision
    assert len(world.lines("audit")) == 1


@pytest.mark.parametrize(
    ("request_line", "body", "headers", "status"),
    [
        ("DELETE /v1/keys/a", b"", {}, 200),
        ("POST /v1/transaction", {"put": {"a": "1"}}, {}, 200),
        ("PUT /v1/keys/a?ttl=5", b"1", {"If-Match": "*"}, 412),
    ],
)
def test_each_change_is_decided_once(
    http: Served,
    world: GatewayWorld,
    request_line: str,
    body: Any,
    headers: dict[str, str],
    status: int,
) -> None:
    """A condition that was not met is not checked again."""
    first = http(request_line, body, {**NAMED, **headers})
    http("PUT /v1/keys/a", b"new")
    again = http(request_line, body, {**NAMED, **headers})
    assert (first.status, again.status, again.body) == (status, status, first.body)
    assert world.store.value(b"a") == b"new"


def test_only_a_refusal_allows_another_execution(http: Served, world: GatewayWorld) -> None:
    """After an unknown outcome, the first write may still be on its way."""
    http.client.before = failing(NotDone("no leader"), is_put)
    assert http("PUT /v1/keys/a", b"1", NAMED).status == 503
    http.client.before = failing(OutcomeUnknown("no answer", "request"), is_put)
    assert http("PUT /v1/keys/a", b"1", NAMED).status == 504
    http.client.before = no_fault
    assert http("PUT /v1/keys/a", b"1", NAMED).status == 504
    assert world.store.value(b"a") is None


def test_each_unknown_outcome_says_that_the_change_may_follow(
    http: Served, world: GatewayWorld
) -> None:
    """A caller that reads the old value must not conclude that the write has failed."""
    token = world.add_token("app", ["a"], ["a"])
    http.client.before = failing(OutcomeUnknown("no answer", "request"), is_put)
    answers = [http("PUT /v1/keys/a", b"1", {}, token)]
    pause = http.client.before = Pause(is_put)
    first = http.begin("PUT /v1/keys/a", b"1", NAMED)
    world.until(lambda: pause.is_reached)
    answers.append(world.gateway(timeout_s=0.02)("PUT /v1/keys/a", b"1", NAMED))
    pause.resume()
    assert first.answer().status == 200
    assert [(one.status, "may still be" in one["error"]) for one in answers] == [(504, True)] * 2


def test_a_record_that_cannot_be_checked(http: Served) -> None:
    """An earlier attempt may have been executed. A record without an answer blocks no retry."""
    http.client.after = failing(OutcomeUnknown("no answer", "request"), lambda _: True)
    assert http("PUT /v1/keys/a", b"1", NAMED)["outcome"] == "unknown"
    http.client.after = no_fault
    assert http("PUT /v1/keys/a", b"1", NAMED).status == 200


@pytest.mark.parametrize("is_silent", [False, True], ids=["unknown outcome", "no answer"])
def test_a_repetition_in_an_outage_allows_no_second_execution(
    http: Served, world: GatewayWorld, is_silent: bool
) -> None:
    """The repetition may have created a record, but it must not delete that of the first one."""
    first = http("PUT /v1/keys/a", b"old", NAMED)
    http("PUT /v1/keys/a", b"new")

    cut_off = world.gateway(timeout_s=0.02)
    if is_silent:
        cut_off.client.before = Pause(writes_record)
    else:
        cut_off.client.before = failing(OutcomeUnknown("no answer", "request"), writes_record)
    assert cut_off("PUT /v1/keys/a", b"old", NAMED).status == 504
    world.skip(5)  # the gateway cleans up in the background

    again = http("PUT /v1/keys/a", b"old", NAMED)
    assert world.store.value(b"a") == b"new"
    assert again.body == first.body


@pytest.mark.parametrize("status", [200, 503], ids=["executed", "refused"])
def test_an_attempt_that_outlives_its_record_leaves_the_next_record_alone(
    http: Served, world: GatewayWorld, status: int
) -> None:
    """The record has expired, and another request has used the same key since."""
    pause = Pause(is_put)

    async def end_late(operation: Any) -> None:
        await pause(operation)
        if status == 503 and is_put(operation):
            raise NotDone("no leader")

    paused = world.gateway()
    paused.client.before = end_late
    late = paused.begin("PUT /v1/keys/b", b"late", NAMED)
    world.until(lambda: pause.is_reached)

    (record,) = world.run(http.client.list("raftudp/system/requests/"))
    world.store.write(Delete(record.key))
    first = http("PUT /v1/keys/a", b"old", NAMED)
    http("PUT /v1/keys/a", b"new")

    pause.resume()
    assert late.answer().status == status

    again = http("PUT /v1/keys/a", b"old", NAMED)
    assert world.store.value(b"a") == b"new"
    assert again.body == first.body


@pytest.mark.parametrize("request_line", ["PUT /v1/keys/a", "POST /v1/locks/a"])
def test_a_token_that_cannot_be_checked(
    http: Served, world: GatewayWorld, request_line: str
) -> None:
    """A proxy has repeated the request, and its caller sees only the last answer."""
    token = world.add_token("app", ["a"], ["a"])
    other = world.gateway()
    assert http(request_line, b"", NAMED, token).status == 200
    other.client.before = failing(NotDone("no leader"), lambda _: True)
    again = other(request_line, b"", NAMED, token)
    assert (again.status, again["outcome"]) == (504, "unknown")
    assert other(request_line, b"", {}, token).status == 503
    assert other("GET /v1/keys/a", b"", NAMED, token).status == 503


def test_a_lock_that_cannot_be_renewed_for_a_retry(http: Served) -> None:
    """The first attempt has taken it, so "not done" would be wrong."""
    assert http("POST /v1/locks/job", headers=NAMED).status == 200
    http.client.before = failing(NotDone("no leader"), lambda each: isinstance(each, Question))
    again = http("POST /v1/locks/job", headers=NAMED)
    assert (again.status, again["outcome"]) == (504, "unknown")


def test_a_retry_whose_body_has_no_room(http: Served, world: GatewayWorld) -> None:
    """The gateway can't find out whether it is a retry."""
    other = world.gateway()
    large = bytes(HTTP_SMALL_BYTES + 1)
    assert http("PUT /v1/keys/a", large, NAMED).status == 200
    assert Reservation(other.gateway.body_memory, "greedy").resize(HTTP_BUFFER_BYTES_MAXIMUM)
    retry = other.begin("PUT /v1/keys/a", large, NAMED)
    world.until(lambda: other.gateway.body_memory.waiting_count)
    world.skip(HTTP_TRANSFER_TIMEOUT_S)
    assert retry.answer()["outcome"] == "unknown"
    assert world.lines("http_refused")[-1]["top_token_name"] == "greedy"


def test_a_key_belongs_to_one_request_of_one_token(http: Served, world: GatewayWorld) -> None:
    """Its record expires, and no caller sees it."""
    http("PUT /v1/keys/a", b"1", NAMED)
    assert http("PUT /v1/keys/a", b"2", NAMED).status == 422
    assert http("PUT /v1/keys/b", b"1", NAMED).status == 422
    assert http("PUT /v1/keys/a", b"1", {"Idempotency-Key": "k" * 256}).status == 400
    assert http("PUT /v1/keys/a", b"2", NAMED, world.add_token("app", write=["a"])).status == 200
    assert [item["value"] for item in http("GET /v1/keys")["items"]] == ["2"]
    records = world.run(http.client.list("raftudp/system/requests/"))
    assert [world.store.ttl_s(record.key) for record in records] == [600, 600]


def test_a_repeated_answer_promises_no_lock_that_has_ended(
    http: Served, world: GatewayWorld
) -> None:
    """While the lock is held, a retry gets the same fencing token."""
    token = http("POST /v1/locks/job", headers=NAMED)["token"]
    assert http("POST /v1/locks/job", headers=NAMED)["token"] == token
    renewal = (f"PUT /v1/locks/job?token={token}&ttl=5", b"", {"Idempotency-Key": "renewal"})
    assert http(*renewal).status == 200
    world.store.write(Delete(b"raftudp/lock/job"))
    assert http("POST /v1/locks/job", headers=NAMED).status == http(*renewal).status == 409


def test_a_repeated_answer_promises_no_time_that_has_passed(world: GatewayWorld) -> None:
    """The cluster answers late. A holder that relied on the whole time would outlast its lock."""
    http = world.gateway(timeout_s=600)
    http("POST /v1/locks/job?ttl=60", headers=NAMED)

    def renews_lock(operation: Any) -> bool:
        return isinstance(operation, PutWithTtl) and operation.key == b"raftudp/lock/job"

    pause = http.client.after = Pause(renews_lock)
    again = http.begin("POST /v1/locks/job?ttl=60", headers=NAMED)
    world.until(lambda: pause.is_reached)

    world.skip(20)
    pause.resume()
    assert 0 < again.answer()["left_s"] <= 40


def test_an_empty_key_is_refused(http: Served) -> None:
    """Scripts whose variable is not set would count as one caller, and all get the same lock."""
    assert http("POST /v1/locks/job", headers={"Idempotency-Key": ""}).status == 400
    assert http("GET /v1/locks")["locks"] == []


@pytest.mark.parametrize("request_line", ["PUT /v1/keys/a", "DELETE /v1/keys/a"])
def test_the_request_of_a_caller_that_has_gone(
    http: Served, world: GatewayWorld, request_line: str
) -> None:
    """The gateway stands still while the request arrives and the connection is closed."""
    http("PUT /v1/keys/a", b"new")
    http.begin(request_line).socket.close()
    world.until(lambda: len(world.lines("audit")) == 2)
    assert (world.lines("audit")[1]["outcome"], world.store.value(b"a")) == ("not done", b"new")


def test_a_write_is_given_up_when_its_caller_goes(http: Served, world: GatewayWorld) -> None:
    """The gateway was cut off from the cluster, and does not send the write afterwards."""
    pause = http.client.before = Pause(is_put)
    call = http.begin("PUT /v1/keys/a", b"old")
    world.until(lambda: pause.is_reached)
    call.socket.close()
    world.until(lambda: world.lines("audit"))
    pause.resume()
    assert http("GET /v1/keys/a").status == 404


def test_a_full_store_refuses_the_record(http: Served, world: GatewayWorld) -> None:
    """That is certain, so the caller gets 507, and may use the same key later."""
    http.client.before = failing(StoreFull("full"), lambda _: True)
    answer = http("PUT /v1/keys/a", b"1", NAMED)
    assert (answer.status, answer["outcome"]) == (507, "not done")
    http.client.before = no_fault
    assert http("PUT /v1/keys/a", b"1", NAMED).status == 200
    assert world.store.value(b"a") == b"1"


def test_a_waiting_attempt_runs_after_the_first_has_failed(
    http: Served, world: GatewayWorld
) -> None:
    """The first one has certainly changed nothing."""
    pause = Pause(is_put)
    other = world.gateway()

    async def refuse_late(operation: Any) -> None:
        await pause(operation)
        await failing(NotDone("no leader"), is_put)(operation)

    http.client.before = refuse_late
    first = http.begin("PUT /v1/keys/a", b"1", NAMED)
    world.until(lambda: pause.is_reached)
    reading = other.client.before = Pause(lambda each: isinstance(each, Get))
    second = other.begin("PUT /v1/keys/a", b"1", NAMED)
    world.until(lambda: reading.is_reached)
    pause.resume()
    assert first.answer().status == 503
    reading.resume()
    assert second.answer().status == 200
    assert world.store.value(b"a") == b"1"
