"""Joins a template, styles and scripts to one HTML page that loads no other file."""

import base64
import hashlib
from collections.abc import Sequence
from importlib import resources
from typing import Final, NamedTuple

SHARED: Final = (
    *("theme.css", "chart.css", "elements.js", "clock.js"),
    *("messages.js", "chart.js", "story.js"),
)
"""The style sheets and scripts in raftudp/timeline/web/ that `bundle` embeds in every page."""


class Bundle(NamedTuple):
    """A self-contained HTML page, with its Content-Security-Policy."""

    html: str
    policy: str
    """The page's Content-Security-Policy, which permits only its own script."""


def bundle(package: str, names: Sequence[str], **markup: str) -> Bundle:
    """Build a self-contained page from the template `web/page.html` of `package`. The page embeds
    the styles and scripts in `SHARED`, and the package's own files `names`.

    `@@NAME@@` in the template becomes `markup[NAME]`, which the caller must have escaped.
    """
    files = [*((__package__, name) for name in SHARED), *((package, name) for name in names)]
    style = "\n".join(_read(*file) for file in files if file[1].endswith(".css"))
    script = "\n".join(_read(*file) for file in files if file[1].endswith(".js"))
    digest = base64.b64encode(hashlib.sha256(script.encode()).digest()).decode()
    policy = f"default-src 'none'; style-src 'unsafe-inline'; script-src 'sha256-{digest}'"
    parts = {"POLICY": policy, "STYLE": style, "SCRIPT": script, **markup}
    pieces = _read(package, "page.html").split("@@")
    html = "".join(parts[piece] if place % 2 else piece for place, piece in enumerate(pieces))
    return Bundle(html, policy)


def _read(package: str, name: str) -> str:
    return (resources.files(package) / "web" / name).read_text("utf-8")
