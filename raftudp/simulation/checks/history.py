"""The history of client operations: recording, and the meaning of each operation."""

from collections.abc import Iterable, Sequence
from enum import Enum, StrEnum
from typing import Final, Literal, NamedTuple, assert_never

_VALUE_CHARACTERS_SHOWN: Final = 40


class OperationKind(StrEnum):
    """The kinds of operations."""

    READ = "read"
    WRITE = "write"
    DELETE = "delete"
    COMPARE = "compare"


class KnownEffect(StrEnum):
    """What the client knows about the effect of its operation."""

    DONE = "done"
    """The operation took effect once, between its invocation and its return."""
    NOT_DONE = "not done"
    """The operation never takes effect."""
    UNKNOWN = "unknown"
    """The operation takes effect once at any time after its invocation, or never."""


class CompareArgument(NamedTuple):
    """The expected and the new value of a compare-and-set operation. None means that the key is
    absent.
    """

    expected: bytes | None
    new: bytes | None


type CallArgument = bytes | CompareArgument | None
type CallResult = bytes | bool | None


class Recorded(NamedTuple):
    """One operation of a history."""

    process: int
    operation: OperationKind
    key: bytes
    argument: CallArgument
    """The value of a write, the CompareArgument of a compare, otherwise None."""
    result: CallResult
    """The result of the operation. It is None unless the outcome is DONE.

    A read has the value that it found, or None for an absent key. A write has True. A delete has
    whether it found the key, or None if the answer did not say. A compare has whether it found the
    expected value.
    """
    invoked: int
    returned: int | None
    """The timestamp at which the operation ended. None if and only if the outcome is UNKNOWN."""
    outcome: KnownEffect
    revision: int | None = None
    """The revision in the answer, if the answer had one.

    A read has the revision of the write that it saw, or 0 for an absent key. A change has the
    revision that it created. A command that changes nothing may have the store's latest revision.
    Exported histories omit this field.
    """


class History:
    """Records operations when they start and when they end.

    Timestamps of one recorder strictly increase, even if its clock stands still. So the order of
    two operations is known if one ended before the other began. Call `invoke` before the request is
    sent, and `complete` after the answer arrived.

    A recorder belongs to one thread. Histories of several recorders can be joined if they use the
    same clock and it never returns one time twice.
    """

    def __init__(self) -> None:
        self._recorded: list[Recorded] = []
        self._stamp = -1

    def invoke(
        self, process: int, operation: OperationKind, key: bytes, argument: CallArgument, now: int
    ) -> int:
        """Record the start of an operation. Returns the number with which to complete it.

        Its outcome is unknown until then, and stays unknown if it is never completed.
        """
        invoked = self._tick(now)
        self._recorded.append(
            Recorded(
                process=process,
                operation=operation,
                key=key,
                argument=argument,
                result=None,
                invoked=invoked,
                returned=None,
                outcome=KnownEffect.UNKNOWN,
            )
        )
        return len(self._recorded) - 1

    def complete(
        self, number: int, result: CallResult, now: int, revision: int | None = None
    ) -> None:
        """Record that the operation was executed, with this result (see `Recorded.result`)."""
        self._end(number, result, now, KnownEffect.DONE, revision)

    def refuse(self, number: int, now: int) -> None:
        """Record that the operation was not executed and never will be."""
        self._end(number, None, now, KnownEffect.NOT_DONE, None)

    def operations(self) -> list[Recorded]:
        """All operations so far, in the order in which they started."""
        return list(self._recorded)

    def _end(
        self, number: int, result: CallResult, now: int, outcome: KnownEffect, revision: int | None
    ) -> None:
        begun = self._recorded[number]
        assert begun.returned is None, "an operation ends once"
        self._recorded[number] = begun._replace(
            result=result, returned=self._tick(now), outcome=outcome, revision=revision
        )

    def _tick(self, now: int) -> int:
        self._stamp = max(now, self._stamp + 1)
        return self._stamp


# ---- what operations mean


class _Nothing(Enum):
    NOTHING = "nothing"


NOTHING: Final = _Nothing.NOTHING
"""A marker in the fields of `Effect`, which means no requirement or no change. It differs from
None, which means that the key is absent.
"""
type Content = bytes | Literal[_Nothing.NOTHING] | None
"""The value of a key, None if the key is absent, or `NOTHING` if no value is specified."""


class Effect(NamedTuple):
    """The precondition of an operation on one key, and the key's value afterwards, assuming that
    the operation took effect.
    """

    requires: Content
    """The value that the key must have had before the operation. None means absent, and `NOTHING`
    means that no particular value is required.
    """
    refuses: Content
    """A value that the key cannot have had before the operation. None means absent, and `NOTHING`
    means that no value is ruled out.
    """
    becomes: Content
    """The value of the key after the operation. None if the key is deleted, and `NOTHING` if it is
    unchanged.
    """


def effect(recorded: Recorded) -> Effect:
    """What the operation requires and changes, if it took effect.

    For an operation of unknown outcome, the result assumes that it succeeded.
    """
    is_unknown = recorded.outcome is KnownEffect.UNKNOWN
    argument = recorded.argument
    result = recorded.result

    match recorded.operation:
        case OperationKind.READ:
            assert not isinstance(result, bool)
            seen: Content = NOTHING if is_unknown else result
            return Effect(requires=seen, refuses=NOTHING, becomes=NOTHING)
        case OperationKind.WRITE:
            assert isinstance(argument, bytes)
            return Effect(requires=NOTHING, refuses=NOTHING, becomes=argument)
        case OperationKind.DELETE:
            if is_unknown or result is None:
                return Effect(requires=NOTHING, refuses=NOTHING, becomes=None)
            if result:
                return Effect(requires=NOTHING, refuses=None, becomes=None)
            return Effect(requires=None, refuses=NOTHING, becomes=NOTHING)
        case OperationKind.COMPARE:
            assert isinstance(argument, CompareArgument)
            expected, new = argument
            if is_unknown or result:
                written: Content = NOTHING if new == expected else new
                return Effect(requires=expected, refuses=NOTHING, becomes=written)
            return Effect(requires=NOTHING, refuses=expected, becomes=NOTHING)
        case _:
            assert_never(recorded.operation)


def may_matter(recorded: Recorded) -> bool:
    """Whether the linearizability search must consider this operation. False if the operation never
    took effect, or if it changed nothing and its result is unknown.
    """
    if recorded.outcome is KnownEffect.UNKNOWN:
        return effect(recorded).becomes is not NOTHING
    return recorded.outcome is KnownEffect.DONE


def describe(recorded: Recorded) -> str:
    """One operation as one line of text."""
    argument = recorded.argument
    result = recorded.result
    if isinstance(argument, CompareArgument):
        asked = f" {shown(argument.expected)} to {shown(argument.new)}"
    else:
        asked = "" if argument is None else f" {shown(argument)}"

    if recorded.outcome is not KnownEffect.DONE:
        told = str(recorded.outcome)
    else:
        told = str(result).lower() if isinstance(result, bool) else shown(result)

    span = f"from {recorded.invoked}"
    if recorded.returned is not None:
        span += f" to {recorded.returned}"
    if recorded.revision:
        span += f", revision {recorded.revision}"

    return f"process {recorded.process}: {recorded.operation}{asked} → {told} ({span})"


def shown(content: Content) -> str:
    """A value or key as short text."""
    if not isinstance(content, bytes):
        return "absent"
    text = ascii(content.decode(errors="backslashreplace"))
    if len(text) > _VALUE_CHARACTERS_SHOWN:
        return f"{text[:_VALUE_CHARACTERS_SHOWN]}... ({len(content)} bytes)"
    return text


# ---- revisions


def revisions_violated(operations: Iterable[Recorded]) -> str | None:
    """Check the revisions in the operations on one key. Returns a description of a violation, or
    None.

    Each change must have its own revision. A read must have the revision of the write that it saw.
    An operation that began after another had ended must not have a lower revision. Operations
    without a revision are ignored.
    """
    known = [r for r in operations if r.outcome is KnownEffect.DONE and r.revision]
    return _revision_shared(known) or _revision_going_back(known)


def _revision_shared(known: Iterable[Recorded]) -> str | None:
    first: dict[int | None, Recorded] = {}
    changes_first = sorted(known, key=lambda one: not _is_change(one))
    for recorded in changes_first:
        if _content(recorded) is NOTHING:
            continue

        other = first.setdefault(recorded.revision, recorded)
        if other is not recorded and _is_change(recorded):
            return _pair("two operations have one revision", other, recorded)
        if _content(other) != _content(recorded):
            return _pair("one revision has two values", other, recorded)
    return None


def _revision_going_back(known: Sequence[Recorded]) -> str | None:
    ended = sorted(known, key=_returned, reverse=True)
    last: Recorded | None = None
    last_change: Recorded | None = None
    for recorded in sorted(known, key=lambda recorded: recorded.invoked):
        while ended and _returned(ended[-1]) < recorded.invoked:
            earlier = ended.pop()
            last = _later(last, earlier)
            if _content(earlier) is not NOTHING:
                last_change = _later(last_change, earlier)

        bound = last_change if _is_read(recorded) else last
        if bound is None:
            continue
        least = _revision(bound) + 1 if _is_change(recorded) else _revision(bound)
        if _revision(recorded) < least:
            return _pair("the revision goes back", bound, recorded)
    return None


def _is_read(recorded: Recorded) -> bool:
    return recorded.operation is OperationKind.READ


def _is_change(recorded: Recorded) -> bool:
    """Whether the operation is known to have changed the key."""
    is_untold = recorded.operation is OperationKind.DELETE and recorded.result is None
    return effect(recorded).becomes is not NOTHING and not is_untold


def _revision(recorded: Recorded) -> int:
    return recorded.revision or 0


def _returned(recorded: Recorded) -> int:
    return recorded.returned or 0


def _later(one: Recorded | None, other: Recorded) -> Recorded:
    if one is None or _revision(other) > _revision(one):
        return other
    return one


def _content(recorded: Recorded) -> Content:
    """The value of the key at the operation's revision.

    NOTHING if the operation does not tell it.
    """
    met = effect(recorded)
    if recorded.operation is OperationKind.READ:
        return met.requires
    if recorded.operation is OperationKind.COMPARE and recorded.result:
        return met.requires if met.becomes is NOTHING else met.becomes
    return met.becomes


def _pair(complaint: str, one: Recorded, other: Recorded) -> str:
    return f"{complaint}\n  {describe(one)}\n  {describe(other)}"
