"""Reads and completes the words after `queue`. The action may stand before or after the prefix."""

import re
from collections.abc import Callable, Iterable, Sequence
from typing import Final, NamedTuple

from raftudp_shell.parsing.arguments import WrongUsage
from raftudp_shell.parsing.texts import bytes_of, text_of, typed_keys

RETRY: Final = "retry"
ALL: Final = "all"
QUEUE_KEY: Final = re.compile(rb"(?s)(.+?/)(waiting|running|failed|why-failed|claims|idle)/")
"""Matches the beginning of a key of a job queue. Group 1 is the queue's prefix, and group 2 the
folder below it, such as `waiting`.
"""
_RETRY_WORDS: Final = (RETRY, "requeue")
_SHOW_WORDS: Final = ("show", "list", "ls", "status", "info", "failed", "failures")
_USAGE: Final = "Usage: queue [PREFIX], or queue PREFIX retry ID...|all"


class QueueRequest(NamedTuple):
    """What the words after `queue` ask for."""

    prefix: bytes | None = None
    """The queue's prefix, which ends with `/`. None stands for all queues."""
    retries: bool = False
    jobs: tuple[str, ...] = ()
    """The words other than the prefix and the action: IDs of jobs, or `all`."""

    def line(self, *words: bytes) -> str:
        """Return the command line `queue PREFIX WORDS` for this queue, ready to copy."""
        arguments = (self.prefix, *words) if self.prefix else words
        return f"queue {typed_keys(*arguments)}".rstrip()


def request_in(words: Sequence[str]) -> QueueRequest:
    """Parse the words after `queue` into the action, the prefix and the job IDs. A queue that is
    named like an action is typed with its trailing `/`.
    """
    rest = list(words)
    action = _taken_action(rest)
    retries = action in _RETRY_WORDS

    has_prefix_last = len(words) == 3 and words[0].lower() in _RETRY_WORDS and words[1] == ALL
    if has_prefix_last:
        rest.reverse()

    if not rest or (retries and rest == [ALL]):
        return QueueRequest(prefix=None, retries=retries)

    typed_prefix, *jobs = rest
    prefix = bytes_of(typed_prefix).removesuffix(b"/") + b"/"
    return QueueRequest(prefix, retries, tuple(jobs))


def _taken_action(words: list[str]) -> str | None:
    """Remove the word that names the action, and return it."""
    last = len(words) - 1
    # The second place comes first, so `queue retry retry ID` works in a script for any prefix.
    for names, places in ((_RETRY_WORDS, (1, 0, last)), (_SHOW_WORDS, (1, 0))):
        for place in places:
            if 0 <= place <= last and words[place].lower() in names:
                return words.pop(place).lower()
    return None


def check_request(request: QueueRequest, *, has_all: bool) -> None:
    """Raise `WrongUsage` if the request has a missing or unexpected argument. `has_all` says that
    `--all` was given.
    """
    if request.prefix == b"/" or (request.prefix is None and request.retries):
        raise WrongUsage(f"PREFIX is missing. {_USAGE}")
    if not request.retries:
        if request.jobs not in ((), (ALL,)):
            raise WrongUsage(f"unexpected argument '{request.jobs[0]}'. {_USAGE}")
    elif not (request.jobs or has_all):
        raise WrongUsage(f"ID is missing: name a failed job, or write 'all'. {_USAGE}")
    elif (has_all or ALL in request.jobs) and set(request.jobs) - {ALL}:
        raise WrongUsage(f"give either IDs or 'all'. {_USAGE}")


def complete(words: Sequence[str], typed: str, keys: Callable[[str], Iterable[str]]) -> list[str]:
    """Return the completions of `typed` after `queue` and `words`: key prefixes, `retry`, `all`,
    or the IDs of failed jobs.
    """
    request = request_in(words)
    if request.prefix is None:
        folders = (key for key in keys(typed) if key.endswith(("/", "…")))
        choices = list(dict.fromkeys(map(_queue_or_folder, folders)))
    elif not request.retries:
        choices = [] if request.jobs else [RETRY]
    elif ALL in request.jobs:
        choices = []
    else:
        failed = f"{text_of(request.prefix)}failed/"
        choices = [] if request.jobs else [ALL]
        choices += [key.removeprefix(failed) for key in keys(failed + typed)]

    return [choice for choice in choices if choice.startswith(typed)]


def _queue_or_folder(folder: str) -> str:
    """Return the queue's prefix for a folder inside a queue, and any other folder unchanged."""
    found = QUEUE_KEY.match(bytes_of(folder))
    return text_of(found[1]) if found else folder
