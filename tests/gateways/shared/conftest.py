"""What both gateways share is tested through the one for HTTP."""

from tests.gateways.http.conftest import http, world

__all__ = ["http", "world"]
