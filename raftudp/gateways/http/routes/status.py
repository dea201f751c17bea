"""`/v1/status` and `/v1/why`: the state of the servers."""

from typing import Final

from starlette.requests import Request
from starlette.responses import Response

from raftudp.client.inspection.json_fields import why_fields
from raftudp.client.inspection.status_fields import status_fields
from raftudp.gateways.http.caller import Caller
from raftudp.gateways.http.request_input import refuse_parameters
from raftudp.gateways.http.routing import route
from raftudp.gateways.shared.access.rights import Right
from raftudp.gateways.shared.responses import json_response


async def _status(request: Request, caller: Caller) -> Response:
    refuse_parameters(request)
    client = caller.client_for(Right.STATUS)
    reports = await client.status()
    with_data = [report.server for report in reports if report.answer and report.answer.cluster]
    diagnoses = await client.ask_diagnosis(with_data)
    servers = [status_fields(report, diagnoses.get(report.server)) for report in reports]
    return json_response({"servers": servers})


async def _why(request: Request, caller: Caller) -> Response:
    refuse_parameters(request)
    client = caller.client_for(Right.WHY)
    explanation = await client.explain()
    return json_response(why_fields(explanation))


ROUTES: Final = [route("/v1/status", GET=_status), route("/v1/why", GET=_why)]
