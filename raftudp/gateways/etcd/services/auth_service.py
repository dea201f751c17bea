"""etcd's Auth service: logs callers in, and reports whether authentication is required."""

from raftudp.gateways.etcd.context.etcd_caller import EtcdCaller
from raftudp.gateways.etcd.protocol import failures
from raftudp.gateways.etcd.protocol.failures import EtcdError
from raftudp.gateways.etcd.protocol.messages import Proto, pb
from raftudp.gateways.shared.access.tokens import ADMINISTRATOR, name_in
from raftudp.gateways.shared.audit_words import Operation
from raftudp.gateways.shared.responses import HttpError


async def authenticate(caller: EtcdCaller, request: Proto) -> Proto:
    """Auth.Authenticate: check a name and password, and return a token for later calls. That is a
    user's signed login token, or the access token that was given as the password.
    """
    # Go's client logs in before it opens a stream of renewals, so its login must not wait either.
    async with caller.unless_cut_off(failures.LOGIN_TIMED_OUT):
        return await _log_in(caller, request)


async def _log_in(caller: EtcdCaller, request: Proto) -> Proto:
    authenticator = caller.gateway.authenticator
    origin = caller.origin
    name = request.name
    password = request.password
    is_user = authenticator.users.has_password(name)

    if caller.default_name and not (is_user or name == ADMINISTRATOR or name_in(password)):
        # After NOT_ENABLED, a program goes on without its password, and may get more rights.
        keeps_name = name == (origin.certificate_name or caller.default_name)
        if not keeps_name and await authenticator.has_lost_password(name):
            refusal = authenticator.user_refusal("the user was removed, or has no password", name)
            raise EtcdError(*failures.WRONG_PASSWORD) from refusal
        raise EtcdError(*failures.NOT_ENABLED)

    source = origin.connection.source(origin.address)
    try:
        identity = await authenticator.log_in(name, password, source)
        if is_user:
            identity = await authenticator.for_login(identity)
    except HttpError as error:
        if error.status != 401:
            raise
        raise EtcdError(*failures.WRONG_PASSWORD) from error

    caller.accept(identity)
    await caller.known.wait_for_log(is_urgent=True)
    caller.known.audit(Operation.SIGN_IN)

    response = caller.response(pb.AuthenticateResponse, 0)
    response.token = authenticator.login_of(identity) if is_user else password
    return response


async def status(caller: EtcdCaller, _request: Proto) -> Proto:
    """Auth.AuthStatus: report whether callers must authenticate. This needs no token, because
    clients ask before they log in, and a refused call would reveal the same.
    """
    response = caller.response(pb.AuthStatusResponse, 0)
    response.enabled = caller.default_name is None
    response.authRevision = 1
    return response
