"""The service Auth: logging in, and whether callers have to."""

from __future__ import annotations

from raftudp.etcd import failures
from raftudp.etcd.etcd_caller import EtcdCaller
from raftudp.etcd.failures import EtcdError
from raftudp.etcd.messages import Proto, pb
from raftudp.serving.access.tokens import ADMINISTRATOR, name_in
from raftudp.serving.responses import HttpError


async def authenticate(caller: EtcdCaller, request: Proto) -> Proto:
    """The password is a token. It is also the answer, so every server accepts it without state."""
    token = None
    try:
        token = await caller.server.authenticator.identify(request.password)
    except HttpError as error:
        if error.status != 401:
            raise
    if token is None or token.name != request.name:
        is_ours = token is not None or request.name == ADMINISTRATOR or name_in(request.password)
        is_leftover = caller.default_name is not None and not is_ours
        raise EtcdError(*(failures.NOT_ENABLED if is_leftover else failures.WRONG_PASSWORD))
    caller.accept(token)
    caller.known.audit("sign-in")
    response = caller.response(pb.AuthenticateResponse, 0)
    response.token = request.password
    return response


async def status(caller: EtcdCaller, _request: Proto) -> Proto:
    """Auth.AuthStatus. Clients ask before they log in, and a refused call tells them as much."""
    response = caller.response(pb.AuthStatusResponse, 0)
    response.enabled = caller.default_name is None
    response.authRevision = 1
    return response
