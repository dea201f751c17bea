"""The command `queue`, which counts jobs, shows why jobs have failed, and retries them."""

from collections import deque
from collections.abc import Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from itertools import chain
from typing import TYPE_CHECKING, Final

from raftudp.client.inspection.json_fields import JsonObject, text_or_base64
from raftudp.errors import ClientError, InvalidRequest, NotDone, OutcomeUnknown
from raftudp.limits import KEY_BYTES_MAXIMUM
from raftudp_shell.parsing.arguments import CommandCall, WrongUsage, typed_number
from raftudp_shell.parsing.queue_words import (
    ALL,
    QUEUE_KEY,
    QueueRequest,
    check_request,
    request_in,
)
from raftudp_shell.parsing.texts import beginning_of, bytes_of, text_of, visible
from raftudp_shell.printing.command_results import (
    CommandOutcome,
    CommandResult,
    FailedCommand,
    LongResult,
    TableLayout,
    Unwrapped,
)
from raftudp_shell.printing.long_results import joined, with_items
from raftudp_shell.running.context import CommandCode, CommandContext
from raftudp_shell.running.servers import NO_REQUEST_ID

if TYPE_CHECKING:
    from raftudp import JobCounts, JobFailure, JobQueue

FAILURES_SHOWN: Final = 20
REASON_LINES_SHOWN: Final = 10
NAMES_AT_A_TIME: Final = 5_000
RETRIES_AT_A_TIME: Final = 32
TELL_RETRIES: Final = 5_000
"""The number of jobs that `queue retry` retries between two progress messages."""
_COUNTS: Final = ("waiting", "running", "failed")


def run(
    context: CommandContext,
    *words: str,
    count: str | None = None,
    all: bool = False,  # noqa: A002 (the name of the option)
) -> CommandResult:
    """Run `queue [PREFIX] [--count N|--all]`, which lists all queues or shows one queue, or `queue
    PREFIX retry ID...|all`, which retries failed jobs.
    """
    request = _without_folder(request_in(words))
    check_request(request, has_all=all)
    has_all = all or ALL in request.jobs
    if count is not None and (has_all or request.retries or request.prefix is None):
        raise WrongUsage("--count limits the failed jobs that are shown: queue PREFIX --count N")

    if request.prefix is None:
        return _list_queues(context)
    if request.retries:
        return _retry(context, request, request.prefix, has_all=has_all)
    limit = None if has_all else typed_number("--count", count) or FAILURES_SHOWN
    return _show(context, request, request.prefix, limit)


def _without_folder(request: QueueRequest) -> QueueRequest:
    """Shorten a prefix inside a queue, such as `emails/failed/`, to the prefix of the queue.

    If a retry gives the key of a job as its prefix, that key is added to the jobs to retry.
    """
    if request.prefix is None:
        return request
    found = QUEUE_KEY.match(request.prefix)
    if not found:
        return request

    key = request.prefix.removesuffix(b"/")
    is_job = request.retries and len(key) > found.end()
    jobs = (text_of(key), *request.jobs) if is_job else request.jobs
    return request._replace(prefix=found[1], jobs=jobs)


def _jobs(number: int) -> str:
    return "1 job" if number == 1 else f"{number:,} jobs"


def _unused_hint(context: CommandContext, prefix: bytes) -> str | None:
    """Return a hint if no key begins with the queue's prefix. This is not an error, because an
    empty queue can't be told from a wrong prefix.
    """
    if context.client.list_names(prefix, limit=1):
        return None
    return (
        f"No key begins with {visible(text_of(prefix))}. Either the prefix is wrong, or the queue"
        f" has no jobs and no workers. To list all queues, run:\n{context.to_copy('queue')}"
    )


# ---- all queues


def _list_queues(context: CommandContext) -> CommandResult:
    from raftudp_shell.printing.rendering import new_table

    table = new_table(*map(str.upper, _COUNTS), "QUEUE")
    for column in table.columns[:-1]:
        column.justify = "right"
        column.no_wrap = True

    objects: list[JsonObject] = []
    for prefix in dict.fromkeys(_queue_prefixes(context)):
        try:
            counts = context.client.queue(prefix, bytes).counts()
        except InvalidRequest:  # no queue can have this prefix
            continue
        table.add_row(*(f"{number:,}" for number in counts), visible(text_of(prefix)))
        objects.append(_count_fields(prefix, counts))

    text = table if objects else "no queue has jobs or workers"
    return CommandResult(text, objects)


def _queue_prefixes(context: CommandContext) -> Iterator[bytes]:
    """Yield the prefixes of all queues, possibly repeated, by scanning the key names.

    If a page of names ends inside a folder of a queue, the rest of that folder is skipped.
    """
    after = None
    while names := context.client.list_names("", after=after, limit=NAMES_AT_A_TIME):
        for name in names:
            if found := QUEUE_KEY.match(name):
                yield found[1]

        after = names[-1]
        if found := QUEUE_KEY.match(after):
            folder_end = found[0] + b"\xff"
            after = max(after, folder_end[:KEY_BYTES_MAXIMUM])


def _count_fields(prefix: bytes, counts: JobCounts) -> JsonObject:
    return {"prefix": text_or_base64(prefix), **dict(zip(_COUNTS, counts, strict=True))}


# ---- one queue


def _show(
    context: CommandContext, request: QueueRequest, prefix: bytes, limit: int | None
) -> CommandResult:
    queue = context.client.queue(prefix, bytes)
    counts = queue.counts()
    failures = queue.failures(limit=limit) if counts.failed else []
    numbers = ", ".join(f"{number:,} {name}" for name, number in zip(_COUNTS, counts, strict=True))

    def texts(layout: TableLayout) -> Iterator[str]:
        head = layout.head(f"{visible(text_of(prefix))}: {numbers}")
        failure_texts = (_failure_text(failure, layout) for failure in failures)
        return joined(chain([f"{head}\n"], failure_texts))

    objects = with_items(_count_fields(prefix, counts), map(_failure_fields, failures), {})
    context.show(LongResult(texts, objects))

    if not failures:
        hint = None if any(counts) else _unused_hint(context, prefix)
        return CommandResult(hint=hint)

    hints = []
    if len(failures) == limit and counts.failed > limit:
        hints += [
            f"These are the first {limit:,} of {counts.failed:,} failed jobs. To see all, run:",
            context.to_copy(f"{request.line()} --all"),
        ]
    if context.is_terminal:
        hints += [
            "To retry them, run this command. For one job, write its ID in place of 'all'.",
            context.to_copy(request.line(b"retry", b"all")),
        ]

    if not hints:
        return CommandResult()
    return CommandResult(hint="\n".join(["", *hints]))


def _failure_text(failure: JobFailure, layout: TableLayout) -> str:
    rows = []
    if failure.time is not None:
        rows.append(("time", f"{failure.time:%Y-%m-%d %H:%M:%S} UTC"))
    if failure.worker is not None:
        rows.append(("worker", visible(failure.worker)))
    if failure.attempts is not None:
        rows.append(("attempts", str(failure.attempts)))
    rows.append(("value", beginning_of(failure.data)))

    first, *others = _reason_lines(failure.reason)
    rows += [("reason", first), *(("", line) for line in others)]

    lines = "".join(f"  {label:8}  {text}".rstrip() + "\n" for label, text in rows)
    return f"\n{layout.head(visible(failure.id))}\n{lines}"


def _reason_lines(reason: str | None) -> list[str]:
    if reason is None:
        return ["not recorded; see the log of the worker"]

    lines = [visible(line) for line in reason.rstrip("\n").split("\n")]
    if len(lines) > REASON_LINES_SHOWN:
        # A message begins with its subject, and a traceback ends with it.
        half = REASON_LINES_SHOWN // 2
        lines[half : 1 - half] = [f"… ({len(lines):,} lines; --json shows all)"]
    return lines


def _failure_fields(failure: JobFailure) -> JsonObject:
    return {
        "id": text_or_base64(bytes_of(failure.id)),
        "value": text_or_base64(failure.data),
        "reason": failure.reason,
        "time": None if failure.time is None else failure.time.isoformat(),
        "worker": failure.worker,
        "attempts": failure.attempts,
    }


# ---- retries


def _retry(
    context: CommandContext, request: QueueRequest, prefix: bytes, *, has_all: bool
) -> CommandResult:
    queue = context.client.queue(prefix, bytes)
    folder = prefix + b"failed/"
    # The list is read once, so a job that fails again is not retried again.
    keys = context.client.list_names(folder) if has_all else _failed_keys(context, request, folder)

    retried = 0
    kept = []
    try:
        for key, is_retried in _retries(queue, folder, keys):
            if is_retried:
                retried += 1
                if retried % TELL_RETRIES == 0 and context.shows_routine:
                    context.say(f"{retried:,} of {_jobs(len(keys))}")
            elif context.client.get(key) is not None:
                kept.append(key.removeprefix(folder))
    except ClientError as error:
        if len(keys) == 1:
            raise
        # Other retries were under way at the same time, so more than `retried` may be done.
        raise _incomplete(context, request, retried, len(keys), str(error)) from error

    if kept:
        problem = (
            f"the job {visible(text_of(kept[0]))} stays failed, because a waiting job has the same"
            " ID, or another client has just changed it. Retry it later"
        )
        if retried:
            raise _incomplete(context, request, retried, len(keys), problem)
        raise NotDone(f"not done: {problem}")

    fields = _retry_fields(prefix, retried, CommandOutcome.DONE)
    if not keys:
        text = Unwrapped(f"{text_of(prefix)} has no failed jobs")
        return CommandResult(text, [fields], hint=_unused_hint(context, prefix))

    text = Unwrapped(f"done: {_jobs(retried)} of {text_of(prefix)} will run again")
    return CommandResult(text, [fields])


def _failed_keys(context: CommandContext, request: QueueRequest, folder: bytes) -> list[bytes]:
    """Return the keys of the failed jobs that the request names. A job may be given by ID or by its
    whole key, which workers log. Raises NotDone if a job is not in `folder`.
    """
    keys = [folder + bytes_of(job).removeprefix(folder) for job in request.jobs]
    for key, job in zip(keys, request.jobs, strict=True):
        if context.client.get(key) is None:
            raise NotDone(
                f"nothing was retried: {visible(text_of(folder))} has no job '{visible(job)}'. To"
                f" see the failed jobs, run:\n{context.to_copy(request.line())}"
            )
    return list(dict.fromkeys(keys))


def _retries(
    queue: JobQueue[bytes], folder: bytes, keys: Sequence[bytes]
) -> Iterator[tuple[bytes, bool]]:
    """Retry the failed jobs, and yield each key with whether its job was retried. Several retries
    run at a time, so that they share disk syncs.
    """
    pool = ThreadPoolExecutor(RETRIES_AT_A_TIME)
    started: deque[tuple[bytes, Future[bool]]] = deque()
    try:
        for number, key in enumerate(keys, start=1):
            job_id = text_of(key.removeprefix(folder))
            started.append((key, pool.submit(queue.retry, job_id)))

            is_last = number == len(keys)
            while started and (len(started) == RETRIES_AT_A_TIME or is_last):
                oldest, future = started.popleft()
                yield oldest, future.result()
    finally:
        pool.shutdown(wait=False, cancel_futures=True)  # Ctrl-C does not wait for a timeout


def _incomplete(
    context: CommandContext, request: QueueRequest, retried: int, total: int, problem: str
) -> OutcomeUnknown:
    return OutcomeUnknown(
        f"incomplete: {retried:,} of {total:,} retries are confirmed. One failed: {problem}\nTo see"
        f" the remaining jobs, run:\n{context.to_copy(request.line())}",
        NO_REQUEST_ID,
    )


def _retry_fields(prefix: bytes | None, retried: int | None, outcome: CommandOutcome) -> JsonObject:
    return {
        "operation": "queue retry",
        "prefix": text_or_base64(prefix),
        "retried": retried,
        "outcome": outcome,
    }


def command_to_check(call: CommandCall) -> str | None:
    """Return the command that shows which jobs are still failed after an interrupted `queue retry`.
    Returns None if `call` is not a retry.
    """
    request = _without_folder(request_in(call.values))
    return request.line() if request.retries else None


def failed_fields(failed: FailedCommand) -> JsonObject:
    """Return the JSON fields for a failed `queue` command."""
    request = _without_folder(request_in(failed.values))
    if request.retries:
        return _retry_fields(request.prefix, None, failed.outcome)
    return {"prefix": text_or_base64(request.prefix), **dict.fromkeys([*_COUNTS, "items"])}


QUEUE = CommandCode(run, failed_fields, command_to_check)
