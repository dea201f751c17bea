"""Reads all pages of a list from the gateway."""

from tests.gateways.http.world import Answer, Served


def pages_of(http: Served, path: str, query: str | None, token: str = "") -> list[Answer]:
    pages = []
    while query is not None:
        pages.append(http(f"GET {path}{query}", token=token))
        query = pages[-1]["next"]
        assert pages[-1]["more"] == (query is not None)
    return pages
