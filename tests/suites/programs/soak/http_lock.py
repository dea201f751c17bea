"""A lock over HTTP. It is the same lock as in `python_lock.py`."""

from __future__ import annotations

import time
from http.client import HTTPException
from itertools import cycle

from tests.suites.integration.gateway.callers import Answer, Http
from tests.suites.programs.soak.installation import Installation
from tests.suites.programs.soak.locks import TTL_S


class HttpLock:
    """Requests go to the gateways in turn, as behind a load balancer."""

    def __init__(self, installation: Installation, name: str) -> None:
        self.name = name
        self._report = installation.report
        self._gateways = cycle(Http(one.port, installation.token) for one in installation.gateways)
        self._token: int | None = None

    def _request(self, method: str, query: str) -> Answer | None:
        try:
            answer = next(self._gateways)(f"{method} /v1/locks/job?{query}")
        except (OSError, HTTPException) as error:
            self._report.log("http-lock", f"{method} {query}: {error!r}")
            return None
        if answer.status < 300:
            return answer
        self._report.log("http-lock", f"{method} {query}: {answer.status} {answer.body!r}")
        assert answer.status in (409, 503, 504), answer
        return None

    def take(self) -> int | None:
        asked = time.monotonic()
        if (answer := self._request("POST", f"ttl={TTL_S}&wait=10")) is None:
            return None
        self._token, self._until = answer["token"], asked + answer["left_s"]
        return answer["token"]

    def guaranteed_until(self) -> float:
        asked = time.monotonic()
        if (token := self._token) and self._request("PUT", f"token={token}&ttl={TTL_S}"):
            self._until = asked + TTL_S
        return self._until

    def release(self) -> None:
        token, self._token = self._token, None
        if token and not self._request("DELETE", f"token={token}"):
            self._request("DELETE", f"token={token}")  # at the other gateway

    def kill(self) -> None:
        self._token = None
