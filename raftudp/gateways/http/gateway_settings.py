"""The HTTP gateway's default port and the form of its sign-in link. This module works without the
extra `http`.
"""

from __future__ import annotations

from typing import Final

PORT: Final = 8080


def sign_in_url(url: str, code: str) -> str:
    """The link that signs a browser in. Browsers send a fragment to no server, so no log has it."""
    return f"{url.rstrip('/')}/#code={code}"
