"""Executes requests with the same `Idempotency-Key` at most once among all gateways.

Such a request has a record in the store, with a time to live. Only the attempt that creates the
record executes the request. That attempt then stores its response in the record, and later attempts
return the stored response. A later attempt never takes over a record that lacks a response, because
the first gateway may only be paused and could still execute the request.
"""

import asyncio
import base64
import hashlib
import json
import secrets
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any, Final, NamedTuple, NoReturn

from starlette.responses import Response

from raftudp.client.async_client import AsyncClient
from raftudp.errors import ClientError, OutcomeUnknown, StoreFull
from raftudp.gateways.shared.audit_words import Outcome
from raftudp.gateways.shared.responses import MAY_STILL_CHANGE, TEMPORARY, HttpError
from raftudp.limits import HTTP_REQUEST_RECORD_S, REQUEST_RECORD_PREFIX

POLL_S: Final = 0.1
"""How often a repeated request checks whether the attempt that executes it has stored a
response.
"""
SETTLE_S: Final = 2.0
"""The longest time that a response waits for its idempotency record to be updated or deleted. After
that, the update continues in the background.
"""
BACKGROUND_S: Final = 60.0
REPLAYED: Final = ((b"idempotent-replayed", b"true"),)
_KEPT_HEADERS: Final = ("content-type", "etag")


class RequestArrival(NamedTuple):
    """One attempt of a request with an `Idempotency-Key`: its first arrival or a repetition."""

    key: bytes
    """The key of the request's idempotency record in the store."""
    request: str
    """A hash of the request's method, URL, conditions and body. It detects the reuse of an
    `Idempotency-Key` for a different request.
    """
    claim: bytes
    """The value that the idempotency record has while this attempt executes the request: JSON with
    the request's hash and a random ID of the attempt.
    """


def new_attempt(token_name: str, idempotency_key: bytes, *request: bytes) -> RequestArrival:
    """Create the identity of a new attempt of a request. Idempotency keys are separate for each
    token name. `request` has the parts that must be equal in a repetition, such as the method, URL
    and body.
    """
    key = REQUEST_RECORD_PREFIX + f"{token_name}/{_digest(idempotency_key)}".encode()
    digest = _digest(*request)
    claim = json.dumps({"request": digest, "attempt": secrets.token_hex(16)})
    return RequestArrival(key, digest, claim.encode())


def raise_for_all_attempts(error: HttpError) -> NoReturn:
    """Raise the error of an attempt that has not created the idempotency record. The statuses 429
    and 503 become 504, which means an unknown outcome.

    429 and 503 would tell the caller that nothing was changed. That may be false, because a proxy
    may have sent an earlier attempt of the same request, which was executed.
    """
    if error.status not in TEMPORARY:
        raise error
    unknown = HttpError(
        504,
        "it is not known whether a request with this Idempotency-Key was executed. Send it again"
        f" with the same key. This attempt failed: {error}",
        outcome=Outcome.UNKNOWN,
        log_fields=error.log_fields,
    )
    raise unknown from error.__cause__ or error


class RequestRecords:
    """The records of all requests that have an `Idempotency-Key`."""

    def __init__(
        self,
        client: AsyncClient,
        timeout_s: float,
        start_task: Callable[[Coroutine[Any, Any, None]], asyncio.Task[None]],
    ) -> None:
        self._client = client
        self._timeout_s = timeout_s
        self._start_task = start_task

    async def begin(self, attempt: RequestArrival) -> Response | None:
        """Create the request's idempotency record, or return the response of an earlier attempt.

        Returns None if this attempt has created the record. The caller must then execute the
        request, and call `finish` or `withdraw`. Raises HttpError or StoreFull.
        """
        try:
            async with asyncio.timeout(self._timeout_s * 2):
                while not await self._claim(attempt):
                    if answer := await self._wait_for_answer(attempt):
                        return answer
        except StoreFull:
            raise  # there is no record, or the write would have added nothing
        except (ClientError, TimeoutError) as error:
            # This attempt has done nothing. But its caller asks about all attempts.
            raise HttpError(
                504,
                "it is not known whether a request with this Idempotency-Key was executed: the"
                " cluster does not answer, or another attempt has not ended. Send it again with the"
                f" same key. If this answer stays, {MAY_STILL_CHANGE}",
                outcome=Outcome.UNKNOWN,
            ) from (error if isinstance(error, ClientError) else None)
        return None

    async def _claim(self, attempt: RequestArrival) -> bool:
        key, _, claim = attempt
        try:
            swapped = await self._client.compare_and_set(
                key, None, claim, ttl=HTTP_REQUEST_RECORD_S
            )
        except OutcomeUnknown, asyncio.CancelledError:
            # A leftover claim would block all retries.
            self._start_task(self._replace(attempt, None))
            raise
        return bool(swapped)

    async def _wait_for_answer(self, attempt: RequestArrival) -> Response | None:
        """Wait for the response that another attempt stores in the idempotency record. Returns None
        if the record is gone. Raises HttpError if it belongs to a different request.
        """
        while item := await self._client.get(attempt.key):
            record = json.loads(item.value)
            if record["request"] != attempt.request:
                raise HttpError(
                    422, "this Idempotency-Key was used for another request: use a new one for each"
                )

            if "status" in record:
                body = base64.b64decode(record["body"])
                answer = Response(body, record["status"], record["headers"])
                answer.raw_headers += REPLAYED
                return answer
            await asyncio.sleep(POLL_S)
        return None

    async def finish(self, attempt: RequestArrival, answer: Response) -> None:
        """Store the response in the idempotency record, for later attempts. If that fails, they get
        status 504.
        """
        record = {
            "request": attempt.request,
            "status": answer.status_code,
            "headers": {
                name: answer.headers[name] for name in _KEPT_HEADERS if name in answer.headers
            },
            "body": base64.b64encode(answer.body).decode(),
        }
        replacing = self._start_task(self._replace(attempt, json.dumps(record)))
        await asyncio.wait([replacing], timeout=SETTLE_S)

    async def withdraw(self, attempt: RequestArrival) -> None:
        """Delete the attempt's idempotency record, so that the next attempt executes the request.
        Call this only if the attempt has changed nothing, and never will.
        """
        deleting = self._start_task(self._replace(attempt, None))
        await asyncio.wait([deleting], timeout=SETTLE_S)

    async def _replace(self, attempt: RequestArrival, record: str | None) -> None:
        key, _, claim = attempt
        with suppress(ClientError):  # the claim then stays, which is safe
            if record is None:
                await self._client.delete(key, expected=claim, timeout=BACKGROUND_S)
            else:
                await self._client.compare_and_set(
                    key, claim, record, ttl=HTTP_REQUEST_RECORD_S, timeout=BACKGROUND_S
                )


def _digest(*parts: bytes) -> str:
    hashes = [hashlib.sha256(part).digest() for part in parts]
    return hashlib.sha256(b"".join(hashes)).hexdigest()[:32]
