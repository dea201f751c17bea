"""Reads and checks the parts of a request: path, query and body."""

import json
import re
from collections.abc import Coroutine, Iterable
from typing import Any, Final, Never
from urllib.parse import parse_qsl, unquote_to_bytes

from starlette.requests import ClientDisconnect, Request

from raftudp.client.inspection.json_fields import parse_lease
from raftudp.common.durations import parse_duration
from raftudp.gateways.http.responses import quoted
from raftudp.gateways.shared.connections import CONNECTION
from raftudp.gateways.shared.racing import until_first_ends
from raftudp.gateways.shared.requests import read_body
from raftudp.gateways.shared.responses import HttpError
from raftudp.gateways.shared.turns import JSON_BYTES_PER_WORK
from raftudp.limits import (
    HTTP_JSON_BYTES_MAXIMUM,
    HTTP_SMALL_BYTES,
    INTEGER_MAXIMUM,
    LIST_ITEMS_MAXIMUM,
    TTL_MS_MAXIMUM,
    TTL_MS_MINIMUM,
)

_INTEGER: Final = re.compile(rb"[0-9]{1,19}")


class Query:
    """The parameters of a request. Values are bytes, because keys need not be text."""

    def __init__(self, request: Request, *known: str) -> None:
        """Parse the query. Unknown parameters are refused: a misspelt `ttl` must not store a key
        for ever.
        """
        self._values: dict[str, bytes] = {}
        if given := request.scope["query_string"]:
            text = given.decode("latin-1")
            pairs = _unique(parse_qsl(text, keep_blank_values=True, encoding="latin-1"))
            require_known(pairs, known, "parameter")
            self._values = {name: value.encode("latin-1") for name, value in pairs.items()}

    def get(self, name: str) -> bytes | None:
        """The bytes of the parameter `name`, or None if it is absent."""
        return self._values.get(name)

    def text(self, name: str) -> str | None:
        value = self.get(name)
        return None if value is None else value.decode(errors="replace")

    def integer(self, name: str, maximum: int) -> int | None:
        """The parameter `name` as an integer from 1 to `maximum`, or None if it is absent. Raises
        HttpError if it is invalid.
        """
        value = self.get(name)
        if value is None:
            return None
        if not (_INTEGER.fullmatch(value) and 1 <= int(value) <= maximum):
            raise HttpError(400, f"{name} is an integer from 1 to {maximum:,}, not {quoted(value)}")
        return int(value)

    def seconds(self, name: str, minimum_s: int, maximum_s: int) -> float | None:
        """The parameter `name`, a duration such as `30` or `10m`, in seconds. None if it is absent.
        Raises HttpError if it is invalid or out of range.
        """
        text = self.text(name)
        return None if text is None else _seconds_in(text, name, minimum_s, maximum_s)

    def ttl_s(self) -> float | None:
        text = self.text("ttl")
        return None if text is None else ttl_in(text, "ttl")

    def limit(self) -> int:
        """The parameter `limit`: the maximum number of items on a page. `LIST_ITEMS_MAXIMUM` if it
        is absent or empty.
        """
        if self.get("limit") == b"":
            return LIST_ITEMS_MAXIMUM
        return self.integer("limit", LIST_ITEMS_MAXIMUM) or LIST_ITEMS_MAXIMUM

    def revision(self) -> int | None:
        """The parameter `revision`, at which to read. None if it is absent."""
        return self.integer("revision", INTEGER_MAXIMUM)

    def lease(self, name: str) -> int | None:
        """The parameter `name` as a lease ID, or None if it is absent."""
        text = self.text(name)
        return None if text is None else lease_in(text)

    def flag(self, name: str) -> bool:
        """The boolean parameter `name`: True for `true` or no value, False for `false` or if it is
        absent. Raises HttpError for other values.
        """
        value = self._values.get(name, b"false")
        if value not in (b"", b"true", b"false"):
            raise HttpError(400, f"{name} is true or false, not {quoted(value)}")
        return value != b"false"


def refuse_parameters(request: Request) -> None:
    """Raise HttpError if the request has a query parameter. For routes that take none."""
    Query(request)


def ttl_in(text: str, name: str) -> float:
    """Parse a time to live into seconds. Raises an HttpError that calls it `name`."""
    return _seconds_in(text, name, TTL_MS_MINIMUM // 1_000, TTL_MS_MAXIMUM // 1_000)


def _seconds_in(text: str, name: str, minimum_s: int, maximum_s: int) -> float:
    try:
        seconds = parse_duration(text)
    except ValueError as error:
        raise HttpError(400, f"{name}: {error}") from None

    if not minimum_s <= seconds <= maximum_s:
        raise HttpError(400, f"{name} is {minimum_s} to {maximum_s:,} seconds, not {text!r}")
    return seconds


def lease_in(text: str) -> int:
    """Parse a lease ID. Raises HttpError if `text` is not a valid ID."""
    try:
        return parse_lease(text)
    except ValueError as error:
        raise HttpError(400, str(error)) from None


async def query_without_body(request: Request, *known: str) -> Query:
    """Parse a request's query parameters. A body other than `{}` is refused, so that a `ttl` in it
    is not ignored.
    """
    await refuse_body(request, *known)
    return Query(request, *known)


async def refuse_body(request: Request, *parameters: str) -> None:
    """Raise HttpError if the request has a body other than `{}`. The advice names `parameters`."""
    if await read_body(request, HTTP_SMALL_BYTES) not in (b"", b"{}"):
        advice = f"put {', '.join(parameters)} into the URL" if parameters else "leave it out"
        raise HttpError(400, f"this request has no body: {advice}")


def require_known(given: Iterable[str], known: tuple[str, ...], kind: str) -> None:
    """Raise HttpError if a name in `given` is not in `known`. `kind` is the word for such a name in
    the message, such as `parameter` or `field`.
    """
    for name in given:
        if name not in known:
            advice = f"use {', '.join(known)}" if known else "leave it out"
            raise HttpError(400, f"the {kind} {name!r} is unknown here: {advice}")


def path_after(request: Request, start: bytes) -> bytes:
    """The percent-decoded part of the request's path that follows the prefix `start`."""
    path: bytes = request.scope["raw_path"]
    if b"%" in path:
        path = unquote_to_bytes(path)
    return path[len(start) :]


async def json_body(
    request: Request, bytes_maximum: int = HTTP_JSON_BYTES_MAXIMUM
) -> dict[str, Any]:
    """The body as a JSON object, whatever its `Content-Type` says. No body is an empty object."""
    body = await read_body(request, bytes_maximum)
    await request.scope[CONNECTION].share.take(len(body) // JSON_BYTES_PER_WORK)
    try:
        fields = json.loads(body or b"{}", object_pairs_hook=_unique)
    except (ValueError, RecursionError) as error:
        raise HttpError(400, f"the body is not JSON in UTF-8 ({error}): correct it") from None
    if not isinstance(fields, dict):
        raise HttpError(400, "the body must be a JSON object: write it between { and }")
    return fields


def _unique(pairs: Iterable[tuple[str, Any]]) -> dict[str, Any]:
    fields: dict[str, Any] = {}
    for name, value in pairs:
        if name in fields:
            raise HttpError(400, f"{name!r} is given twice: give it once")
        fields[name] = value
    return fields


async def while_connected[ResultT](
    request: Request, work: Coroutine[Any, Any, ResultT], *ends: Coroutine[Any, Any, Never]
) -> ResultT:
    """Run `work`. Cancel it if the caller disconnects, or if one of `ends` raises an error."""

    async def disconnected() -> Never:
        while (await request.receive())["type"] != "http.disconnect":
            pass
        raise ClientDisconnect

    return await until_first_ends(work, disconnected(), *ends)
