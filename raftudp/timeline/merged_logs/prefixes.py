"""Removes what kubectl, Compose, stern, journalctl and Docker put around a line."""

import json
import re
from contextlib import suppress
from typing import Final, NamedTuple

from raftudp.server.runtime.log.text_lines import INDENT, TEXT_LINE

_COLOUR: Final = r"\x1b\[[0-9;]*m"
_STAMP: Final = r"[\d-]{10}T[\d:.Z+-]+"
_KNOWN: Final = re.compile(
    r"(?:\[pod/(?P<kubectl>[^/\s]+)/\S+\] "
    rf"|(?:{_COLOUR})?(?P<compose>[\w.-]+) +\| (?:{_COLOUR})?"
    rf"|(?:\w+ [ \d]\d [\d:.]{{8,15}}|{_STAMP}) \S+ (?P<journal>[\w.@-]+)\[\d+\]: )?"
    rf"(?:(?P<stamp>{_STAMP}) (?:std(?:out|err) F )?)?"
)
_WORDS: Final = re.compile(rf"(?:(?:{_COLOUR})*[\w.:/@+-]+(?:{_COLOUR})* ){{1,5}}")
"""Matches the prefix that the log viewer stern puts before a line: up to five words, possibly
coloured. It allows no quotes or brackets, so it can't reach into a user's key in the message.
"""
_NAMES: Final = re.compile(r"[a-z][a-z0-9.-]*")
_PREFIXES_MAXIMUM: Final = 256


class BareLine(NamedTuple):
    """A log line as the server wrote it, with the source and timestamp from its removed prefix."""

    source: str | None
    """The name of the pod or container that wrote the line, taken from the line's prefix. None if
    the prefix names none.
    """
    stamp: str | None
    """The time that the prefix has, if any."""
    text: str


class PrefixRemover:
    """Removes the prefixes from the lines of one file or pipe."""

    def __init__(self) -> None:
        self._sources: dict[str, str | None] = {}
        """Maps each line prefix of the log viewer stern to the pod that it names. Such a prefix
        looks like ordinary words, so it is learnt from lines in raftudp's text format, and then
        also removed from other lines.
        """

    def remove(self, line: str) -> BareLine:
        known = _KNOWN.match(line)
        assert known, "all its parts are optional"
        source = known["kubectl"] or known["compose"]
        text = line[known.end() :]
        if not known[0]:
            source, text = self._without_words(line)
        return BareLine(source, known["stamp"], _unwrapped(text))

    def _without_words(self, line: str) -> tuple[str | None, str]:
        found = TEXT_LINE.search(line)
        prefix = line[: found.start()] if found else ""
        if found and _WORDS.fullmatch(prefix):
            source = _pod_in(prefix)
            if len(self._sources) < _PREFIXES_MAXIMUM:
                self._sources[prefix] = source
            return source, found[0]

        for known_prefix, source in self._sources.items():
            if line.startswith(known_prefix):
                return source, line.removeprefix(known_prefix)
        return None, line


def _pod_in(prefix: str) -> str | None:
    """The pod that a prefix of stern names, if any."""
    words = re.sub(_COLOUR, "", prefix).split()
    names = [word for word in words if _NAMES.fullmatch(word)]
    match names:
        case [*_, pod, _container]:
            return pod
        case [pod]:
            return pod
        case _:
            return None


def _unwrapped(text: str) -> str:
    """Extract a log line in text format from a JSON object of `journalctl -o json`, `stern -o json`
    or Docker. Any other text is returned unchanged.
    """
    if text.startswith("{") and '"event"' not in text:
        with suppress(ValueError, RecursionError):
            found = json.loads(text)
            inner = found.get("MESSAGE") or found.get("message") or found.get("log")
            if isinstance(inner, str) and (TEXT_LINE.match(inner) or inner.startswith(INDENT)):
                return inner.rstrip("\n")
    return text
