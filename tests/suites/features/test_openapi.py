"""The OpenAPI description has each field of the real answers. A generated client knows no other."""

import json
from typing import Any

import pytest

from raftudp import LocalCluster
from raftudp.client.inspection.status_fields import status_fields
from raftudp.diagnosis.figures import figures_of
from raftudp.diagnosis.measurements import Measurements
from raftudp.diagnosis.restore_report import RestoreReport
from raftudp.formats.wire.admin_messages import DiagnosisAnswer
from raftudp.gateways.http.local_gateway import LocalGateway
from raftudp.gateways.http.routes.openapi import DESCRIPTION
from tests.suites.integration.http_gateway.callers import TIMEOUT_S, Http

# Only a leader with followers has all fields.
pytestmark = pytest.mark.local_cluster(replicas=2)
JSON_TYPES = {
    "null": (type(None),),
    "boolean": (bool,),
    "integer": (int,),
    "number": (int, float),
    "string": (str,),
    "array": (list,),
    "object": (dict,),
}


def resolved(part: Any) -> Any:
    if "$ref" not in part:
        return part
    *_, group, name = part["$ref"].split("/")
    return DESCRIPTION["components"][group][name]


def undescribed(value: Any, schema: Any, path: str = "$") -> list[str]:
    """The paths of the parts of `value` that the schema lacks, or has with another type."""
    schema = resolved(schema)
    if "anyOf" in schema:
        return min((undescribed(value, each, path) for each in schema["anyOf"]), key=len)
    if type(value) not in JSON_TYPES[schema["type"]]:
        return [path]

    found = []
    if isinstance(value, list):
        for item in value:
            found += undescribed(item, schema["items"], f"{path}[]")
    elif isinstance(value, dict):
        for name, part in value.items():
            if name in schema["properties"]:
                found += undescribed(part, schema["properties"][name], f"{path}.{name}")
            else:
                found.append(f"{path}.{name}")
    return found


def test_the_answers_of_a_gateway(local: LocalCluster) -> None:
    with LocalGateway(local, port=0) as gateway:
        http = Http(gateway.port, gateway.token)

        def checked(request: str, body: object = None, **in_path: str) -> Any:
            method, path = request.partition("?")[0].split()
            answer = http(request.format(**in_path), body)
            responses = DESCRIPTION["paths"][path][method.lower()]["responses"]
            schema = resolved(responses[str(answer.status)])["content"]["application/json"]

            fields = json.loads(answer.body)
            assert not undescribed(fields, schema["schema"]), request
            return fields

        lease = checked("POST /v1/leases?ttl=600")["lease"]
        checked("PUT /v1/keys/{key}?lease={lease}", b"\xff", key="a", lease=lease)
        checked("GET /v1/keys")
        checked("GET /v1/leases")
        checked("GET /v1/leases/{lease}?keys", lease=lease)
        checked("PUT /v1/leases/{lease}", lease=lease)
        checked("POST /v1/transaction", {"put": {"b": "1"}})
        checked("PATCH /v1/keys/{key}?ttl=600", key="b")
        checked("POST /v1/transaction?ttl=600", {"put": {"b": "1"}})
        checked("PATCH /v1/keys/{key}?ttl=600", key="b")
        checked("POST /v1/transaction", {"expect": {"b": None}, "delete": ["b"]})
        checked("DELETE /v1/keys/{key}", key="b")
        checked("DELETE /v1/leases/{lease}", lease=lease)

        token = checked("POST /v1/locks/{name}?ttl=600", name="n")["token"]
        checked("POST /v1/locks/{name}", name="n")
        checked("GET /v1/locks")
        checked("PUT /v1/locks/{name}?token={token}", name="n", token=token)
        checked("DELETE /v1/locks/{name}?token={token}", name="n", token=token)

        checked("GET /v1/session")
        checked("POST /v1/codes")
        assert checked("GET /v1/why")["servers"]
        assert any("followers" in server for server in checked("GET /v1/status")["servers"])


def test_the_rare_fields_of_a_server(local: LocalCluster) -> None:
    """These are the fields of a removed server, of a restore, and of a server that is silent."""
    with local.client() as client:
        report = client.status(timeout=TIMEOUT_S)[0]
    restore = RestoreReport("monday", 50, is_interrupted=True, is_closed=False)
    figures = figures_of(Measurements(restore=restore))
    removed = report._replace(answer=report.answer._replace(is_dismissed=True))

    rare = status_fields(removed, DiagnosisAnswer(1, (), "", figures))
    silent = status_fields(report._replace(answer=None, error="no answer"), None)

    assert {"removed", "restore"} <= rare.keys()
    for fields in (rare, silent):
        assert not undescribed(fields, {"$ref": "#/components/schemas/Server"})
