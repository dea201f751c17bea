"""ETags, and the headers `If-Match` and `If-None-Match` (RFC 9110, 13.1)."""

import re
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import lru_cache
from typing import Final

from starlette.requests import Request

from raftudp.client.change_scope import ChangeScope
from raftudp.client.keys.watches import Position, position_from
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.errors import InvalidRequest, NoAnswer, NotDone
from raftudp.gateways.http.caller import Caller, ConditionFailed
from raftudp.gateways.shared.responses import HttpError

ATTEMPTS_MAXIMUM: Final = 16
ANY: Final = "*"
_COMPRESSION: Final = re.compile(r"[-;+]{1,2}(gzip|br|deflate|zstd)\Z")


def etag_of(version: Position) -> str:
    """The ETag for a version of a key, with its quotation marks."""
    return etag_template(version.cluster) % version.revision


@lru_cache(maxsize=4)
def etag_template(cluster: Cluster) -> str:
    """An ETag with `%d` for its revision."""
    return f'"{Position(cluster, 0)}"'.replace('-0"', '-%d"')


def version_in(etag: str) -> Position | None:
    """Parse an ETag into a key's version. Returns None if no key can have this ETag.

    Altered ETags are accepted: a shell may have removed the quotation marks, and a compressing
    proxy may have added `W/` (nginx) or a suffix such as `-gzip` (Apache, Caddy).
    """
    unquoted = etag.removeprefix("W/").strip('"')
    position_text = _COMPRESSION.sub("", unquoted)
    with suppress(InvalidRequest):
        version = position_from(position_text)
        return version if version.revision else None
    return None


class Conditions:
    """The preconditions in a request's `If-Match` and `If-None-Match` headers."""

    def __init__(self, request: Request) -> None:
        self._match = _etags(request, "if-match")
        self._none_match = _etags(request, "if-none-match")

    def check_match(self, version: Position | None) -> None:
        """Raise ConditionFailed unless `If-Match` allows `version`, which is None for an absent
        key.
        """
        if self._match and not _includes(self._match, version):
            raise ConditionFailed

    def excludes(self, version: Position | None) -> bool:
        """Whether `If-None-Match` names this version."""
        return _includes(self._none_match, version)

    async def change[ResultT](
        self, caller: Caller, key: bytes, change_if: Callable[[Position | None], Awaitable[ResultT]]
    ) -> ResultT:
        """Change `key` if the request's preconditions are met, or raise ConditionFailed.
        `change_if` must make the change only if the key has the version passed to it, where None
        means absent.
        """
        match self._match, self._none_match:
            case [], ["*"]:
                return await change_if(None)
            case [etag], [] if version := version_in(etag):
                return await change_if(version)
            case _:
                pass

        scope = caller.change_scope()
        try:
            return await self._read_and_change(caller, key, change_if, scope)
        except HttpError, NotDone, NoAnswer:  # these say that the key was not changed
            scope.check_conflict_holds("the key")
            raise

    async def _read_and_change[ResultT](
        self,
        caller: Caller,
        key: bytes,
        change_if: Callable[[Position | None], Awaitable[ResultT]],
        scope: ChangeScope,
    ) -> ResultT:
        for _ in range(ATTEMPTS_MAXIMUM):
            found = await caller.get(key)
            version = None if found is None else found.version
            self.check_match(version)
            if self.excludes(version):
                raise ConditionFailed
            with suppress(ConditionFailed):
                return await scope.run(change_if, version)
        raise HttpError(503, "other callers changed the key each time: try again")


def conditions_of(request: Request) -> Conditions | None:
    """The conditions in the headers; None if the request has none."""
    headers = request.scope["state"]["headers"]
    return Conditions(request) if b"if-match" in headers or b"if-none-match" in headers else None


def _etags(request: Request, name: str) -> list[str]:
    lines = request.headers.getlist(name)
    return [etag.strip() for line in lines for etag in line.split(",")]


def _includes(etags: list[str], version: Position | None) -> bool:
    if version is None:
        return False
    return ANY in etags or version in map(version_in, etags)
