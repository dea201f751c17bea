"""Shows a log line as text for a person: for `--log-format text`, and for `raftudp logs`."""

import re
from collections.abc import Mapping
from typing import Any, Final

from raftudp.formats.wire import replica_states

GATEWAY: Final = "gateway"
"""The text that a gateway's log lines show in place of a server name, because a gateway has no such
name.
"""
WARNINGS: Final = ("warning", "error", "critical")
TEXT_LINE: Final = re.compile(r"(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{3})  (\S+)  (.*)")
"""The pattern of a log line from `text_line`. Its groups are the time, the server and the message.
"""
INDENT: Final = "    "
ROUTINE: Final = frozenset(
    {"incarnation", "membership", "membership_in_force"}
    | {"path_measured", "segmentation_offload_refused"}
)
"""The routine log events, which the text form of the log hides by default. Those about the
membership are not needed, because the leader logs each change as an event of its own.
"""
_NO_DETAILS: Final = frozenset(
    {"timestamp", "event", "level", "server", "incarnation", "message"}
    | {"term", "index", "other", "other_incarnation", "detail", "state"}
)
"""The fields that are not appended to a text line as `name=value`, because its message or a column
shows them already, or only programs need them.
"""
_PARAGRAPHS: Final = {
    "why": "Why",
    "what": "What",
    "means": "This means",
    "exception": "Exception",
    "what_to_do": "What to do",
}


def without_routine(fields: Mapping[str, Any]) -> Mapping[str, Any] | None:
    """Return a log line's fields without routine advice, or None if the whole line is routine or
    has the level `debug`.
    """
    if fields["event"] in ROUTINE or fields.get("level") == "debug":
        return None
    # Advice at the level `info` is about a normal state that ends by itself. Only a new cluster
    # needs a person.
    if fields.get("level") == "info" and fields.get("state") != replica_states.NOT_INITIALISED:
        return {name: value for name, value in fields.items() if name != "what_to_do"}
    return fields


def sentence_lines(fields: Mapping[str, Any]) -> list[str]:
    """Format a log entry as lines of text: the message, and then indented lines with the advice.
    Warnings and audit lines also have their reasons and other fields.
    """
    message = str(fields.get("message") or fields["event"])
    level = fields.get("level")
    is_warning = level in WARNINGS
    is_detailed = is_warning or fields["event"] == "audit" or "message" not in fields

    text = f"{str(level).upper()}: {message}" if is_warning else message
    shown = {
        name: value
        for name, value in fields.items()
        if value != "" and name not in _NO_DETAILS and (is_detailed or name == "what_to_do")
    }
    text += "".join(
        f" {name}={value!r}" for name, value in shown.items() if name not in _PARAGRAPHS
    )

    for name, title in _PARAGRAPHS.items():
        if name in shown and str(shown[name]) not in message:
            text += f"\n{title}: {shown[name]}".rstrip()

    first, *others = map(printable, text.split("\n"))
    return [first, *(INDENT + other for other in others)]


def text_line(fields: Mapping[str, Any]) -> str:
    """Format a log line as text: the time in UTC, the server and the message."""
    at = fields["timestamp"].removesuffix("Z").replace("T", " ")
    seconds, _, fraction = at.partition(".")
    server = fields.get("server", GATEWAY) or "replica"
    return f"{seconds}.{fraction[:3]:0<3}  {server}  " + "\n".join(sentence_lines(fields))


def printable(text: str) -> str:
    """Escape control characters, so that a log can't send commands to a terminal."""
    if text.isprintable():
        return text

    shown = []
    for character in text.expandtabs():
        if character.isprintable():
            shown.append(character)
        else:
            escaped = ascii(character)[1:-1]  # without the quotes
            shown.append(escaped)
    return "".join(shown)
