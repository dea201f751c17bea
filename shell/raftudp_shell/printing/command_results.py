"""What a command returns: its text for people, its JSON for programs, and its exit status."""

from collections.abc import Callable, Iterable, Sequence
from enum import IntEnum, StrEnum
from typing import TYPE_CHECKING, NamedTuple

from raftudp.client.inspection.json_fields import JsonObject, text_or_base64
from raftudp.client.results import ServerReport

if TYPE_CHECKING:
    from rich.console import RenderableType


class CommandOutcome(StrEnum):
    """Whether a command was executed. Its value is that of the JSON field `outcome`."""

    DONE = "done"
    NOT_DONE = "not done"
    UNKNOWN = "unknown"


class ExitStatus(IntEnum):
    """The program's exit status: the highest one of all commands."""

    DONE = 0
    FAILED = 1
    WRONG_USAGE = 2
    UNKNOWN = 3

    @classmethod
    def failed_if(cls, is_failure: bool) -> ExitStatus:
        """Return FAILED if `is_failure` is true, and DONE otherwise."""
        return cls.FAILED if is_failure else cls.DONE


class Operation(StrEnum):
    """The JSON field `operation` of the commands for keys."""

    READ = "read"
    WRITE = "write"
    DELETE = "delete"
    COMPARE = "compare"
    TRANSACTION = "transaction"
    LIST = "list"
    INCREMENT = "increment"
    EXPIRE = "expire"
    REVERT = "revert"


class Unwrapped(str):
    """A line of output that the shell does not wrap, so that a value in it can be copied."""

    __slots__ = ()


type TextPart = str | Unwrapped | bytes | RenderableType
"""One piece of a command's text output: sentences that may be wrapped (`str`), a line that is not
(`Unwrapped`), a raw value (`bytes`), or a table. Control characters in the first two are printed as
escape sequences.
"""


class CommandResult(NamedTuple):
    """The result of a command. By default it prints nothing."""

    text: TextPart | list[TextPart] | None = None
    objects: Sequence[JsonObject] = ()
    """The JSON objects that are printed in place of the text with `--json`, one on each line."""
    status: ExitStatus = ExitStatus.DONE
    error: str | None = None
    """An error message, printed on standard error in place of the text, also with `--json`."""
    reports: Sequence[ServerReport] = ()
    """The status reports that the command got from the servers, if any. The shell checks them to
    detect that another cluster has replaced the one that it was using.
    """
    ends_shell: bool = False
    hint: str | None = None
    """Advice that is printed last, on standard error. It is left out with `--json`."""
    is_unmet_condition: bool = False
    """Whether a write was not done because of its condition. That is an answer, and no error."""


class TableLayout(NamedTuple):
    """The properties of the terminal or pipe to which a long result is printed."""

    width: int
    """The width of the output, in columns."""
    is_terminal: bool = True
    """Whether the output is a terminal. If not, explanatory notes are omitted, and long cells are
    not wrapped, so that `grep` finds their whole text.
    """
    head: Callable[[str], str] = str
    """The function that returns a heading with its highlighting. The default adds none."""


class LongResult(NamedTuple):
    """A result that is printed while it is produced, because it may have a million lines.

    A command passes it to `context.show`, which consumes either `texts` or `json_texts`.
    """

    texts: Callable[[TableLayout], Iterable[str]]
    json_texts: Iterable[str]
    is_paged: bool = True
    is_raw: bool = False
    """Whether `texts` yields unescaped data. A pipe then gets its exact bytes in every locale, and
    a terminal gets control characters as escape sequences.
    """


class FailedCommand(NamedTuple):
    """A command that failed with an error, or whose outcome is unknown."""

    message: str
    status: ExitStatus
    words: tuple[str, ...] = ()
    """The words of the command's full name, such as `("submit", "read")`. Empty if not known."""
    values: tuple[str, ...] = ()
    """The arguments as typed. There may be too few or too many."""
    request_id: str | None = None
    as_json: bool = False
    """Whether to print the error as JSON, because the line that could not be parsed has `--json`.
    """

    @property
    def outcome(self) -> CommandOutcome:
        """The value of the JSON field `outcome`."""
        if self.status is ExitStatus.UNKNOWN:
            return CommandOutcome.UNKNOWN
        return CommandOutcome.NOT_DONE

    def argument(self, number: int) -> str | None:
        """Return the typed argument at index `number`, counted from 0, or None if it is missing."""
        return self.values[number] if number < len(self.values) else None


def submit_fields(
    operation: Operation | None,
    key: bytes | None,
    value: bytes | None,
    revision: int | None,
    outcome: CommandOutcome,
) -> JsonObject:
    """Return the JSON fields of a command for keys. `operation` is None for `submit` alone."""
    return {
        "operation": None if operation is None else operation.value,
        "key": text_or_base64(key),
        "value": text_or_base64(value),
        "revision": revision,
        "outcome": outcome,
    }


def server_action(operation: str, name: str, text: str) -> CommandResult:
    """The result of a command that has changed a server."""
    return CommandResult(
        text, [{"operation": operation, "name": name, "outcome": CommandOutcome.DONE}]
    )


def failed_action(failed: FailedCommand) -> JsonObject:
    """Return the JSON fields of a failed command on a server, which match those of
    `server_action`.
    """
    operation = " ".join(failed.words)
    return {"operation": operation, "name": failed.argument(0), "outcome": failed.outcome}
