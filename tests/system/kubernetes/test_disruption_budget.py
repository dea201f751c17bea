"""The disruption budget: created once, in the API version that the cluster serves."""

import pytest
from click.testing import CliRunner

from raftudp.cli.disruption_budget import disruption_budget
from raftudp.errors import ConfigurationError, KubernetesError
from raftudp.system.kubernetes.disruption_budget import create_disruption_budget
from tests.system.kubernetes.api_server import ApiServer

SELECTOR = {"matchLabels": {"app": "rep"}}


def path_in(version: str) -> str:
    """The path of the budget in the API."""
    return f"/apis/policy/{version}/namespaces/here/poddisruptionbudgets/raftudp"


@pytest.fixture
def server(server: ApiServer) -> ApiServer:
    """An API server with the StatefulSet `here/ss`."""
    stateful_set = {"metadata": {"name": "ss", "uid": "7"}, "spec": {"selector": SELECTOR}}
    server.put("/apis/apps/v1/namespaces/here/statefulsets/ss", stateful_set)
    return server


@pytest.mark.parametrize(("version", "not_served"), [("v1", "v1beta1"), ("v1beta1", "v1")])
def test_it_is_created_in_the_version_that_is_served(
    server: ApiServer, version: str, not_served: str
) -> None:
    """It covers the pods of the StatefulSet, and is deleted with it.

    A second run changes nothing.
    """
    server.not_served = (f"/apis/policy/{not_served}/",)
    assert create_disruption_budget("here/ss", server.api())
    created = server.objects[path_in(version)]
    assert created["apiVersion"] == f"policy/{version}"
    assert created["spec"] == {"maxUnavailable": 1, "selector": SELECTOR}
    (owner,) = created["metadata"]["ownerReferences"]
    assert (owner["kind"], owner["name"], owner["uid"]) == ("StatefulSet", "ss", "7")
    assert not create_disruption_budget("here/ss", server.api())
    assert server.objects[path_in(version)] == created


def test_a_failure_names_its_cause(server: ApiServer, monkeypatch: pytest.MonkeyPatch) -> None:
    """No StatefulSet, no such API, a wrong argument, and a process outside a pod."""
    with pytest.raises(KubernetesError, match="no such StatefulSet"):
        create_disruption_budget("here/other", server.api())
    server.not_served = ("/apis/policy/",)
    with pytest.raises(KubernetesError, match="serves none of policy/v1, policy/v1beta1"):
        create_disruption_budget("here/ss", server.api())
    with pytest.raises(ConfigurationError, match="NAMESPACE/NAME"):
        create_disruption_budget("ss", server.api())
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
    result = CliRunner().invoke(disruption_budget, ["here/ss"])
    assert result.exit_code == 2
    assert "only in a pod" in result.stderr


def test_a_refusal_is_not_taken_for_a_missing_api(server: ApiServer) -> None:
    """The administrator needs the reason of the API server."""
    server.before_change = lambda: setattr(server, "answer", (403, b'{"message": "forbidden"}'))
    with pytest.raises(KubernetesError, match="403 forbidden"):
        create_disruption_budget("here/ss", server.api())
