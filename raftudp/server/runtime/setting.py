"""How a setting of a replica is declared, and the types of values that only a replica needs."""

from collections.abc import Callable
from dataclasses import field
from enum import StrEnum
from typing import Any, Final, Literal, NamedTuple

import click


class Setting(NamedTuple):
    """An option of `raftudp serve`, which also has an environment variable."""

    option: str
    metavar: str | None
    """How the help shows the value. None for a flag."""
    parse: Callable[[str], Any]
    """A click type, or a function that raises ConfigurationError."""
    help: str
    default: str | None = None
    """The default, as a user would write it."""
    if_missing: str | None = None
    """For a required setting, the advice to a user who has left it out."""
    path: Literal["file", "dir"] | None = None
    """What the value names, if it is a path."""

    @property
    def name(self) -> str:
        """The name under which click passes the option: `key_file` for `--key-file`."""
        return self.option.removeprefix("--").replace("-", "_")


def setting(*arguments: Any, **attributes: Any) -> Any:
    """A field of a dataclass that gets the value of the `Setting` with these arguments."""
    return field(metadata={Setting: Setting(*arguments, **attributes)})


class OnStop(StrEnum):
    """What a replica does with its membership when it is told to stop."""

    RETURN = "return"
    LEAVE = "leave"
    AUTO = "auto"
    """Leave if Kubernetes scales the StatefulSet down, and otherwise return."""


class LogFormat(StrEnum):
    """The format of the log on standard output."""

    AUTO = "auto"
    """`CONSOLE` on a terminal, and `JSON` elsewhere."""
    JSON = "json"
    TEXT = "text"
    """Sentences."""
    CONSOLE = "console"
    """Sentences, with all fields."""


class WholeNumber(click.IntRange):
    """A range of integers that are written only with digits, so not as `+5` or `5_0`."""

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> int:
        """Return the number in a text."""
        if not (value.isascii() and value.isdigit()):
            self.fail(f"{value!r} is not a whole number from {self.min} to {self.max}", param, ctx)
        return super().convert(value, param, ctx)


_YES_OR_NO: Final = click.Choice(
    ("yes", "no", "true", "false", "on", "off", "1", "0"), case_sensitive=False
)


def yes_or_no(text: str) -> bool:
    """Parse a boolean as click does, but without abbreviations such as `y`. Empty means no."""
    word = _YES_OR_NO(text or "no")
    return bool(click.BOOL(word))
