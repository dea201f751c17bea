"""The fixtures of the client's unit tests."""

from tests.client.conftest import servers, silent_server

__all__ = ["servers", "silent_server"]
