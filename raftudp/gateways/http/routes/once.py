"""The header `Idempotency-Key` of requests that change something."""

from collections.abc import Awaitable, Callable
from typing import Final

from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response

from raftudp.errors import ClientError
from raftudp.gateways.http.caller import Caller
from raftudp.gateways.http.idempotency import new_attempt, raise_for_all_attempts
from raftudp.gateways.http.routing import RouteHandler, RunsOnce, shared_of
from raftudp.gateways.shared.audit_words import Outcome
from raftudp.gateways.shared.requests import read_body
from raftudp.gateways.shared.responses import MAY_STILL_CHANGE, HttpError
from raftudp.limits import HTTP_IDEMPOTENCY_KEY_BYTES_MAXIMUM

type Refresh = Callable[[Request, Caller, Response], Awaitable[Response]]
_DECIDED: Final = (404, 409, 412, 422)
"""The HTTP statuses of refusals that depend on the stored data. Such a refusal is saved as the
final answer for its `Idempotency-Key`, so that a delayed repetition can't succeed after it.
"""


def once(
    handler: RouteHandler, body_bytes_maximum: int, refresh: Refresh | None = None
) -> RouteHandler:
    """Wrap a handler so that it runs at most once for each `Idempotency-Key`.

    A repeated request gets the stored response. If its status is 200, the optional function
    `refresh` first brings the response up to date. For example, a lock that was granted may have
    expired since.
    """

    async def handle(request: Request, caller: Caller, name: str) -> Response:
        if not 0 < len(name) <= HTTP_IDEMPOTENCY_KEY_BYTES_MAXIMUM:
            raise HttpError(
                400,
                f"an Idempotency-Key has 1 to {HTTP_IDEMPOTENCY_KEY_BYTES_MAXIMUM} characters: use"
                " a random UUID, for example",
            )

        records = shared_of(request).request_records
        try:
            body = await read_body(request, body_bytes_maximum)
            attempt = new_attempt(caller.identity.name, name.encode(), *_meaning(request), body)
            if earlier := await records.begin(attempt):
                if refresh is not None and earlier.status_code == 200:
                    return await refresh(request, caller, earlier)
                return earlier
        except ClientError as error:
            refusal = caller.translate(error)
            refusal.__cause__ = error  # for the log
            raise_for_all_attempts(refusal)
        except HttpError as error:
            raise_for_all_attempts(error)

        caller.finish_changes_after_disconnect()  # the caller's next attempt needs the answer
        try:
            answer = await handler(request, caller)
        except (ClientError, HttpError, ClientDisconnect) as error:
            if final := _final_answer(error, caller):
                await records.finish(attempt, final.response())
            else:
                await records.withdraw(attempt)
            raise
        await records.finish(attempt, answer)
        return answer

    return RunsOnce(handler, handle)


def _meaning(request: Request) -> list[bytes]:
    """The method, path, query and preconditions of a request, which a repetition must match."""
    conditions = [request.headers.getlist(name) for name in ("if-match", "if-none-match")]
    scope = request.scope
    return [request.method.encode(), scope["raw_path"], scope["query_string"], b"%a" % conditions]


def _final_answer(error: Exception, caller: Caller) -> HttpError | None:
    """Return the error to store as the response to all repetitions of a failed request. Returns
    None if a repetition may execute the request.
    """
    if isinstance(error, ClientError):
        error = caller.translate(error)
    if isinstance(error, HttpError) and (error.status in _DECIDED or error.is_unknown):
        return error
    if caller.may_have_changed:
        text = f"the first attempt has no result: {MAY_STILL_CHANGE}"
        return HttpError(504, text, outcome=Outcome.UNKNOWN)
    return None
