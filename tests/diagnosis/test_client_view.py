"""The advice of `why` in an application's pod."""

import pytest

from raftudp.diagnosis.client_view import ClientView, SeenServer
from raftudp.diagnosis.failed_request import NOT_ANSWERED
from raftudp.diagnosis.reports import failure_report
from raftudp.errors import NoAnswer

FULL, SHORT, SERVICE = (
    failure_report(f"{host}:6000", None, "") for host in ("a-0.b.c.svc", "a-0.b", "b.c.svc")
)


@pytest.mark.parametrize(
    ("server", "cause", "advice"),
    [
        (SeenServer(SHORT, unresolved="unknown"), "name-not-resolved", "A short name"),
        (SeenServer(FULL, unresolved="unknown"), "name-not-resolved", "headless Service"),
        (SeenServer(FULL, unresolved=NOT_ANSWERED), "name-not-resolved", "port 53"),
        (SeenServer(SERVICE), "no-answer", "protocol: UDP"),
        (SeenServer(FULL), "no-answer", "another release"),
        (SeenServer(FULL), "no-answer", "raftudp-client"),
        (SeenServer(SERVICE, is_closed=True), "not-running", "select the replicas"),
    ],
)
def test_only_a_pod_gets_advice_for_kubernetes(server: SeenServer, cause: str, advice: str) -> None:
    for is_in_pod in (True, False):
        found = ClientView([server], NoAnswer("", "silent"), is_in_pod).explanation()
        assert (found.cause, advice in found.text) == (cause, is_in_pod)
