"""The HTTP gateway's default port and the form of its sign-in link. This module works without the
extra `http`.
"""

from typing import Final

PORT: Final = 8080


def sign_in_url(url: str, code: str) -> str:
    """Build the link that signs a browser in. The one-time `code` is in the URL's fragment, which
    browsers don't send, so it appears in no server's log.
    """
    return f"{url.rstrip('/')}/#code={code}"
