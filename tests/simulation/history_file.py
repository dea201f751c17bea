"""Histories as files of JSON lines. Imports only raftudp, so that it can be copied to a pod.

Each line is one operation with exactly these fields, so that other checkers can read it:

- `process`: the number of the client that sent the request.
- `operation`: `read`, `write`, `delete` or `compare`.
- `key`, and all other keys and values: text, or `{"base64": ...}` if the bytes are not UTF-8.
- `argument`: the value of a write; `{"expected": ..., "new": ...}` for a compare, where null means
  "absent"; otherwise null.
- `result`: what a read found (null: absent); true for a write; for a delete, whether the key
  existed (null: not told); for a compare, whether the value was the expected one and was replaced.
  `{"outcome": "not done"}` if the client was told that the operation was not executed and never
  will be.
- `invoked`, `returned`: start and end, in integers of one clock. `returned` and `result` are null
  if the outcome is unknown: the operation took effect at any time after `invoked`, or never.
"""

import base64
import json
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final, assert_never

from raftudp.errors import DecodeError
from raftudp.simulation.checks.history import (
    CallArgument,
    CallResult,
    CompareArgument,
    KnownEffect,
    OperationKind,
    Recorded,
)

_FIELDS: Final = ("process", "operation", "key", "argument", "result", "invoked", "returned")
_NOT_DONE: Final = {"outcome": KnownEffect.NOT_DONE.value}


def to_lines(operations: Iterable[Recorded]) -> Iterator[str]:
    """The operations as JSON lines, without line ends."""
    for recorded in operations:
        line = {field: getattr(recorded, field) for field in _FIELDS}
        if isinstance(recorded.argument, CompareArgument):
            line["argument"] = recorded.argument._asdict()
        if recorded.outcome is KnownEffect.NOT_DONE:
            line["result"] = _NOT_DONE
        yield json.dumps(line, default=_from_bytes)


def from_lines(lines: Iterable[str | bytes]) -> Iterator[Recorded]:
    """Read the operations that `to_lines` wrote. DecodeError names the first invalid line."""
    for number, line in enumerate(lines, 1):
        try:
            yield _to_recorded(json.loads(line))
        except DecodeError as error:
            raise DecodeError(f"line {number}: {error}") from error
        except (ValueError, RecursionError) as error:
            raise DecodeError(f"line {number} is not JSON: {error}") from error


def save(path: Path, operations: Iterable[Recorded]) -> None:
    """Write the operations to a file of JSON lines."""
    with path.open("w", encoding="ascii") as file:
        file.writelines(f"{line}\n" for line in to_lines(operations))


def load(path: Path) -> list[Recorded]:
    """Read a file of JSON lines. DecodeError names the first invalid line."""
    with path.open("rb") as file:
        return list(from_lines(file))


def _from_bytes(value: bytes) -> str | dict[str, str]:
    try:
        return value.decode()
    except UnicodeDecodeError:
        return {"base64": base64.b64encode(value).decode()}


def _to_recorded(line: object) -> Recorded:
    if not isinstance(line, dict) or set(line) != set(_FIELDS):
        raise DecodeError(f"expected an object with exactly these fields: {' '.join(_FIELDS)}")
    name = line["operation"]
    if name not in list(OperationKind):
        raise DecodeError(f"operation must be one of {', '.join(OperationKind)}")
    operation = OperationKind(name)
    invoked = _to_integer(line["invoked"], "invoked")
    returned = None
    if line["returned"] is not None:
        returned = _to_integer(line["returned"], "returned")
        if returned < invoked:
            raise DecodeError("returned is earlier than invoked")
    if returned is None:
        outcome = KnownEffect.UNKNOWN
    elif line["result"] == _NOT_DONE:
        outcome = KnownEffect.NOT_DONE
    else:
        outcome = KnownEffect.DONE
    return Recorded(
        process=_to_integer(line["process"], "process"),
        operation=operation,
        key=_to_bytes(line["key"], "key"),
        argument=_to_argument(line["argument"], operation),
        result=_to_result(line["result"], operation, outcome),
        invoked=invoked,
        returned=returned,
        outcome=outcome,
    )


def _to_integer(value: object, field: str) -> int:
    if not isinstance(value, int) or isinstance(value, bool):
        raise DecodeError(f"{field} must be an integer")
    return value


def _to_bytes(value: object, field: str) -> bytes:
    try:
        if isinstance(value, str):
            return value.encode()
        if isinstance(value, dict) and list(value) == ["base64"]:
            return base64.b64decode(value["base64"], validate=True)
    except (TypeError, ValueError) as error:
        raise DecodeError(f"{field}: {error}") from error
    raise DecodeError(f'{field} must be text or {{"base64": ...}}')


def _to_argument(value: object, operation: OperationKind) -> CallArgument:
    match operation:
        case OperationKind.READ | OperationKind.DELETE:
            if value is not None:
                raise DecodeError(f"the argument of a {operation} must be null")
            return None
        case OperationKind.WRITE:
            return _to_bytes(value, "argument")
        case OperationKind.COMPARE:
            if not isinstance(value, dict) or set(value) != {"expected", "new"}:
                raise DecodeError("the argument of a compare must have expected and new")
            expected = value["expected"]
            new = value["new"]
            return CompareArgument(
                None if expected is None else _to_bytes(expected, "expected"),
                None if new is None else _to_bytes(new, "new"),
            )
        case _:
            assert_never(operation)


def _to_result(value: object, operation: OperationKind, outcome: KnownEffect) -> CallResult:
    if outcome is KnownEffect.UNKNOWN:
        if value is not None:
            raise DecodeError("result must be null if returned is null")
        return None
    if outcome is KnownEffect.NOT_DONE:
        return None
    if operation is OperationKind.READ:
        return None if value is None else _to_bytes(value, "result")
    if operation is OperationKind.DELETE and value is None:
        return None
    if not isinstance(value, bool) or (operation is OperationKind.WRITE and not value):
        wanted = "true" if operation is OperationKind.WRITE else "true or false"
        raise DecodeError(f"the result of a {operation} must be {wanted}")
    return value
