"""etcd's `/version`, `/health`, and single checks below `/livez` and `/readyz`."""

from functools import partial
from typing import Final

from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response
from starlette.routing import Route

from raftudp.errors import ClientError
from raftudp.gateways.etcd.protocol.json_messages import compact_json
from raftudp.gateways.etcd.services.cluster_service import CLUSTER_VERSION, VERSION
from raftudp.gateways.shared.gateway import Gateway
from raftudp.gateways.shared.responses import JSON, BytesResponse
from raftudp.gateways.shared.routes import open_route

HEALTH_TIMEOUT_S: Final = 2.0
CHECK_PATHS: Final = (
    "/livez/serializable_read",
    "/readyz/serializable_read",
    "/readyz/linearizable_read",
    "/readyz/data_corruption",
    "/readyz/non_learner",
)
"""The paths of etcd's individual health checks. The last two always pass: there is no alarm
CORRUPT, and a gateway is never a learner.
"""


def probe_routes(gateway: Gateway) -> list[Route]:
    """The routes of etcd's version and health checks. They need no token."""
    routes = [
        open_route("/version", GET=_version),
        open_route("/health", GET=partial(_health, gateway)),
    ]
    for path in CHECK_PATHS:
        check = partial(_check, gateway, path)
        routes.append(open_route(path, GET=check))
    return routes


async def _version(_request: Request) -> Response:
    return _probe_response({"etcdserver": VERSION, "etcdcluster": CLUSTER_VERSION})


async def _health(gateway: Gateway, request: Request) -> Response:
    if await _can_read(gateway, stale=request.query_params.get("serializable") == "true"):
        return _probe_response({"health": "true", "reason": ""})
    return _probe_response({"health": "false", "reason": "RAFT NO LEADER"}, 503)


def _probe_response(fields: dict[str, str], status: int = 200) -> Response:
    """As in etcd, these answers have no final newline, so a script can compare them whole."""
    return BytesResponse(compact_json(fields).encode(), JSON, status)


async def _check(gateway: Gateway, path: str, request: Request) -> Response:
    name = path.rpartition("/")[2]
    stale = name == "serializable_read"
    if name.endswith("_read") and not await _can_read(gateway, stale=stale):
        needed = "replica" if stale else "leader"
        why = f"no {needed} answers. Run `raftudp why`"
        return PlainTextResponse(f"[-]{name} failed: {why}\n", 503)

    if "verbose" in request.query_params:
        return PlainTextResponse(f"[+]{name} ok\nok\n")
    return PlainTextResponse("ok\n")


async def _can_read(gateway: Gateway, *, stale: bool) -> bool:
    try:
        await gateway.keyspace.revision(stale=stale, timeout=HEALTH_TIMEOUT_S)
    except ClientError:
        return False
    return True
