"""A lock over HTTP. It is the same lock as in `python_lock.py`."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from http.client import HTTPException
from itertools import cycle

from tests.suites.integration.http_gateway.callers import Answer, Http
from tests.suites.programs.soak.installation import Installation
from tests.suites.programs.soak.locks import JOB, Grant, HoldLost, Wanted


class HttpLock:
    """Requests go to the gateways in turn, as behind a load balancer."""

    def __init__(self, installation: Installation, name: str, wanted: Wanted = JOB) -> None:
        self.name = name
        self._lock, self._ttl_s = wanted
        self._is_silent = False
        self._report = installation.report
        self._gateways = cycle(Http(one.port, installation.token) for one in installation.gateways)
        self._token: int | None = None

    def _request(self, method: str, query: str) -> Answer | None:
        try:
            answer = next(self._gateways)(f"{method} /v1/locks/{self._lock}?{query}")
        except (OSError, HTTPException) as error:
            self._report.log("http-lock", f"{method} {query}: {error!r}")
            return None
        if answer.status < 300:
            return answer
        self._report.log("http-lock", f"{method} {query}: {answer.status} {answer.body!r}")
        assert answer.status in (409, 503, 504), answer
        if (method, answer.status) == ("PUT", 409):
            raise HoldLost
        return None

    def take(self) -> Grant | None:
        asked = time.monotonic()
        if (answer := self._request("POST", f"ttl={self._ttl_s}&wait=10")) is None:
            return None
        self._token = answer["token"]
        self._until = asked + answer["left_s"]
        return Grant(answer["token"], self._until)

    def guaranteed_until(self) -> float:
        asked = time.monotonic()
        token = None if self._is_silent else self._token
        if token and self._request("PUT", f"token={token}&ttl={self._ttl_s}"):
            self._until = asked + self._ttl_s
        return self._until

    @contextmanager
    def paused(self) -> Iterator[None]:
        self._is_silent = True
        yield
        self._is_silent = False

    cut_off = paused  # a gateway can't tell them apart

    def release(self) -> None:
        token = self._token
        self._token = None
        if token and not self._request("DELETE", f"token={token}"):
            self._request("DELETE", f"token={token}")  # at the other gateway

    def kill(self) -> None:
        self._token = None
