"""Whether a stopped replica will restart, according to the StatefulSet, or without an answer
about it.
"""

from collections.abc import Callable
from itertools import pairwise

import pytest

from raftudp.errors import KubernetesError
from raftudp.server.runtime.setting import OnStop
from raftudp.server.runtime.stopping.stop_intent import (
    ANSWER_TIMEOUT_US,
    ASK_INTERVAL_US,
    LEAVES,
    RETRY_US,
    RETURNS,
    WATCH_RETRY_S,
    ApiAnswer,
    Intent,
    StatefulSetWatch,
    StopIntent,
    ask_intent,
    at_once,
    intent_by,
    stop_intent,
)
from raftudp.system.kubernetes.pod_names import set_and_ordinal
from tests.system.kubernetes.api_server import ApiServer

PATH = "/apis/apps/v1/namespaces/here/statefulsets/ss"
NAMESPACE_PATH = "/api/v1/namespaces/here"


@pytest.mark.parametrize(
    ("pod", "expected"),
    [
        ("ss-0", ("ss", 0)),
        ("my-set-12", ("my-set", 12)),
        ("ss", None),
        ("ss-01", None),
        ("ss-x", None),
        ("-3", None),
    ],
)
def test_a_pods_name_has_its_set_and_ordinal(pod: str, expected: object) -> None:
    """StatefulSets count from 0, without leading zeros."""
    assert set_and_ordinal(pod) == expected


@pytest.mark.parametrize(
    ("ordinal", "replicas", "leaves"),
    [
        (3, 3, True),
        (4, 3, True),
        (2, 3, False),
        (0, 1, False),
        (1, 1, True),
        (0, 0, False),
        (2, 0, False),
        (3, None, False),
        (3, "3", False),
        (3, True, False),
        (3, -1, False),
    ],
)
def test_a_pod_leaves_if_its_set_became_smaller(
    ordinal: int, replicas: object, leaves: bool
) -> None:
    """Not if the set is scaled to 0, or if its size is unknown."""
    intent = intent_by("ss", ordinal, replicas)
    assert intent.leaves is leaves
    assert intent.waits is (replicas != 0)
    assert intent.why


def test_a_set_defines_the_other_members() -> None:
    """If the size of the StatefulSet is unknown, so are the other members.

    If it is scaled to 0, they do not matter.
    """
    told = [intent_by("ss", 1, replicas).peers for replicas in (3, 1, 0, None)]
    assert told == [("ss-0", "ss-2"), ("ss-0",), None, None]
    assert intent_by("ss", 0, 1).peers == ()


def test_the_stateful_set_is_asked(server: ApiServer) -> None:
    """It may have been scaled since the pod was created."""
    server.put(PATH, {"spec": {"replicas": 5}})
    assert not ask_intent("ss-3", server.api()).leaves
    server.put(PATH, {"spec": {"replicas": 3}})
    assert ask_intent("ss-3", server.api()).leaves
    assert not ask_intent("ss-2", server.api()).leaves


def test_pods_do_not_wait_if_all_are_removed(server: ApiServer) -> None:
    """The StatefulSet is deleted or will be, so no pod will come back that could get the data."""
    gone = Intent(False, "the StatefulSet ss was deleted", waits=False)
    assert ask_intent("ss-1", server.api()) == gone
    server.put(PATH, {"spec": {"replicas": 3}, "metadata": {"deletionTimestamp": "now"}})
    assert ask_intent("ss-1", server.api()) == gone


def test_no_pod_or_no_number_is_a_restart(server: ApiServer) -> None:
    """No pod, no StatefulSet, or an object of another shape."""
    assert "not a pod" in ask_intent("ss-3", None).why
    assert "not a pod" in ask_intent("ss", server.api()).why
    assert ask_intent("ss", None).waits
    server.put(PATH, {"spec": []})
    assert "no valid number" in ask_intent("ss-3", server.api()).why
    server.put(PATH, {"spec": {"replicas": 3, "ordinals": {"start": "2"}}})
    assert "no valid number" in ask_intent("ss-3", server.api()).why


def test_ordinals_may_start_later(server: ApiServer) -> None:
    """With `.spec.ordinals.start` 2, three replicas are ss-2 to ss-4: ss-4 stays, ss-1 leaves."""
    server.put(PATH, {"spec": {"replicas": 3, "ordinals": {"start": 2}}})
    stays, leaves = (ask_intent(pod, server.api()) for pod in ("ss-4", "ss-1"))
    assert (stays.leaves, stays.peers) == (False, ("ss-2", "ss-3"))
    assert (leaves.leaves, leaves.peers) == (True, ("ss-2", "ss-3", "ss-4"))


def test_pods_do_not_wait_if_the_namespace_is_deleted(server: ApiServer) -> None:
    """The StatefulSet may be deleted after its pods have ended."""
    server.put(PATH, {"spec": {"replicas": 3}})
    server.put(NAMESPACE_PATH, {"status": {"phase": "Active"}})
    assert ask_intent("ss-1", server.api()).waits
    server.put(NAMESPACE_PATH, {"metadata": {"deletionTimestamp": "now"}})
    assert not ask_intent("ss-1", server.api()).waits


@pytest.mark.parametrize("status", [401, 403, 429, 500, 503])
def test_a_refusal_is_no_answer(server: ApiServer, status: int) -> None:
    """The token of a waiting pod expires after an hour. This says nothing about the StatefulSet."""
    server.put(PATH, {"spec": {"replicas": 3}})
    server.answer = (status, b"")
    with pytest.raises(KubernetesError):
        ask_intent("ss-1", server.api())


def follow(watch: StatefulSetWatch, server: ApiServer, *changes: tuple[str, object]) -> None:
    """Let the server report these changes, and then end the request."""
    for kind, content in changes:
        server.changes.put({"type": kind, "object": content})
    server.changes.put(None)
    watch.follow()


def test_the_watch_counts_if_the_pod_can_not_ask(server: ApiServer) -> None:
    """When a whole deployment is deleted, the accounts are deleted before the StatefulSet.

    A new StatefulSet of the same name does not keep the pods of the old one.
    """
    watch = StatefulSetWatch(server.api(), "ss")
    five, one = ({"spec": {"replicas": replicas}} for replicas in (5, 1))
    follow(watch, server, ("ADDED", five), ("MODIFIED", one))
    server.answer = (401, b"")
    assert ask_intent("ss-1", server.api(), watch).leaves
    server.answer = None
    follow(watch, server, ("ADDED", one), ("DELETED", one), ("ADDED", five))
    server.put(PATH, five)
    for server.answer in ((401, b""), None):
        assert not ask_intent("ss-1", server.api(), watch).waits


def test_the_deletion_of_an_earlier_stateful_set_does_not_count(server: ApiServer) -> None:
    """A watch begins with the server's cache, which may still have it."""
    watch = StatefulSetWatch(server.api(), "ss")
    old, new = ({"metadata": {"uid": uid}, "spec": {"replicas": 3}} for uid in ("old", "new"))
    server.objects[PATH] = new
    follow(watch, server, ("ADDED", old), ("DELETED", old), ("ADDED", new))
    assert ask_intent("ss-1", server.api(), watch).waits
    follow(watch, server, ("ADDED", new), ("DELETED", new))
    assert not ask_intent("ss-1", server.api(), watch).waits


def test_pods_wait_if_another_stateful_set_may_adopt_them(
    server: ApiServer,
) -> None:
    """`kubectl delete statefulset --cascade=orphan` keeps them, with their data."""
    watch = StatefulSetWatch(server.api(), "ss")
    content = {"spec": {"replicas": 3}}
    orphaning = {**content, "metadata": {"deletionTimestamp": "now", "finalizers": ["orphan"]}}
    server.put(PATH, orphaning)
    assert ask_intent("ss-1", server.api()).waits
    del server.objects[PATH]
    follow(watch, server, ("ADDED", content), ("MODIFIED", orphaning), ("DELETED", orphaning))
    assert ask_intent("ss-1", server.api(), watch).waits
    server.put(PATH, content)
    follow(watch, server, ("ADDED", content))
    assert ask_intent("ss-1", server.api(), watch).peers == ("ss-0", "ss-2")


def test_the_watch_restarts_and_keeps_its_state(server: ApiServer) -> None:
    """The pause grows after each failure, and is short after a successful request.

    A watch does not report an object that was deleted before its start, so the object is read too.
    """

    class Over(Exception):
        """Ends the test."""

    waits: list[float] = []

    def wait(seconds: float) -> None:
        waits.append(seconds)
        match len(waits):
            case 3:
                server.answer = None
            case 4:
                raise Over

    server.answer = (503, b"")
    server.changes.put(None)
    watch = StatefulSetWatch(server.api(), "ss", wait)
    with pytest.raises(Over):
        watch.follow_forever()
    assert waits == [*WATCH_RETRY_S[1:4], WATCH_RETRY_S[0]]
    assert watch.latest == ApiAnswer(None)


class Elsewhere:
    """Another thread, which runs when the test says so."""

    def __init__(self) -> None:
        self.work: list[Callable[[], None]] = []
        self.woken = 0

    def wake(self) -> None:
        self.woken += 1


def test_the_api_server_is_asked_on_another_thread() -> None:
    """The loop continues, and the answer wakes it.

    Later it asks again, and uses the earlier answer until there is a new one.
    """
    elsewhere = Elsewhere()
    answers = [LEAVES]
    intent = StopIntent(lambda: answers[0], start=elsewhere.work.append)
    assert intent.update(0, elsewhere.wake) is None
    assert intent.update(ANSWER_TIMEOUT_US - 1, elsewhere.wake) is None
    assert elsewhere.woken == 0
    (work,) = elsewhere.work
    work()
    assert elsewhere.woken == 1
    assert intent.update(ASK_INTERVAL_US - 1, elsewhere.wake) == LEAVES
    assert len(elsewhere.work) == 1
    answers[0] = RETURNS
    assert intent.update(ASK_INTERVAL_US, elsewhere.wake) == LEAVES
    assert intent.update(2 * ASK_INTERVAL_US - 1, elsewhere.wake) == LEAVES
    assert len(elsewhere.work) == 2
    elsewhere.work[1]()
    assert intent.update(2 * ASK_INTERVAL_US - 1, elsewhere.wake) == RETURNS


def test_the_request_to_the_api_server_has_a_timeout() -> None:
    """A stop must not depend on its answer."""
    elsewhere = Elsewhere()
    intent = StopIntent(lambda: LEAVES, start=elsewhere.work.append)
    assert intent.update(7, elsewhere.wake) is None
    late = intent.update(7 + ANSWER_TIMEOUT_US, elsewhere.wake)
    assert late is not None
    assert not late.leaves
    assert late.waits
    assert "does not answer" in late.why


def test_without_a_valid_answer_it_is_asked_again() -> None:
    """Soon, and then less often.

    Until then the stop counts as a restart, and the replica waits. A valid answer counts until
    there is another one.
    """
    asked_us: list[int] = []
    answers: list[Intent] = []

    def ask() -> Intent:
        asked_us.append(now_us)
        if not answers:
            raise KubernetesError("401 Unauthorized", 401)
        return answers[0]

    intent = StopIntent(ask, start=at_once)
    for now_us in range(0, 120_000_000, RETRY_US[0]):
        found = intent.update(now_us, lambda: None)
        assert (found is None) == (now_us < ANSWER_TIMEOUT_US)
        assert found is None or (found.waits and "401" in found.why)
    pauses = [later - earlier for earlier, later in pairwise(asked_us)]
    assert pauses[: len(RETRY_US)] == list(RETRY_US)
    assert set(pauses[len(RETRY_US) :]) == {RETRY_US[-1]}
    answers.append(LEAVES)
    now_us = 200_000_000
    assert intent.update(now_us, lambda: None) == LEAVES
    answers.clear()
    now_us += ASK_INTERVAL_US
    assert intent.update(now_us, lambda: None) == LEAVES


def test_the_option_can_define_the_intent() -> None:
    """`return` and `leave` need no request."""
    elsewhere = Elsewhere()
    assert stop_intent(OnStop.RETURN, "ss-0").update(0, elsewhere.wake) == RETURNS
    assert stop_intent(OnStop.LEAVE, "ss-0").update(0, elsewhere.wake) == LEAVES
    assert StopIntent(lambda: RETURNS, start=at_once).update(0, elsewhere.wake) == RETURNS


def test_outside_of_kubernetes_auto_returns(monkeypatch: pytest.MonkeyPatch) -> None:
    """There is no API server to ask."""
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
    intent = stop_intent(OnStop.AUTO, "ss-0")
    intent._start = at_once
    found = intent.update(0, lambda: None)
    assert found is not None
    assert not found.leaves
