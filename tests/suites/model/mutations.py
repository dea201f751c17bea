"""Finds the conditions of raft.pml, and the small changes that mutants.py makes to them."""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import NamedTuple

_CONDITION = re.compile(
    r"when \(|:: \(|collect\(\w+, |is_\w+ = \(|#define (?:is|has|may)_\w+(?:\(.*?\))? \("
)
"""What comes before a condition. The condition ends at the closing parenthesis."""
_COMPARISON = re.compile(r" (<=?|>=?|==|!=) ")
_NEIGHBOURS = {
    "<": ["<="],
    "<=": ["<"],
    ">": [">="],
    ">=": [">"],
    "==": ["<=", ">="],
    "!=": ["<", ">"],
}


class Mutation(NamedTuple):
    """The text from `start` to `end` becomes `new`."""

    start: int
    end: int
    new: str
    name: str

    def applied_to(self, text: str) -> str:
        return text[: self.start] + self.new + text[self.end :]


def mutations_of(text: str) -> list[Mutation]:
    """Each part of each condition becomes true or false, and each comparison a similar one."""
    code = re.sub(r"/\*.*?\*/", lambda comment: " " * len(comment[0]), text, flags=re.DOTALL)
    found = []
    seen: Counter[tuple[str, str]] = Counter()
    for opening in _CONDITION.finditer(code):
        place = re.findall(r"^(?:inline|#define) (\w+)", code[: opening.end()], re.MULTILINE)[-1]
        for start, end in _parts(code, opening.end()):
            old = code[start:end]
            seen[place, old] += 1
            label = f"{place} ({seen[place, old]})" if seen[place, old] > 1 else place
            changes = _constants(code[:start], code[end:]) | _similar_comparisons(old)
            found += [
                Mutation(start, end, new, f"{label}: {old} becomes {word}")
                for word, new in changes.items()
            ]
    return found


def with_switches(text: str, mutations: Sequence[Mutation]) -> str:
    """The text with all mutations. The variable `mutant` selects one by its position."""
    numbered = reversed(list(enumerate(mutations)))
    for (start, end), group in groupby(numbered, lambda pair: pair[1][:2]):
        part = text[start:end]
        for number, mutation in group:
            part = f"(mutant == {number} -> ({mutation.new}) : ({part}))"
        text = text[:start] + part + text[end:]
    return text


def _parts(code: str, start: int) -> Iterator[tuple[int, int]]:
    """The operands of `&&` and `||`, from `start` to the closing parenthesis."""
    depth = 0
    for token in re.compile(r"[()]|&&|\|\|").finditer(code, start):
        if depth == 0 and token[0] != "(":
            operand = code[start : token.start()]
            first = start + len(operand) - len(operand.lstrip())
            if code[first] == "(":
                yield from _parts(code, first + 1)
            else:
                yield first, start + len(operand.rstrip())
            if token[0] == ")":
                return
            start = token.end()
        depth += {"(": 1, ")": -1}.get(token[0], 0)


def _constants(before: str, after: str) -> dict[str, str]:
    # In `a && b`, a false `b` is the same mutant as a false `a`. The same holds for `||` and true.
    if before.rstrip().endswith("&&"):
        return {"true": "true"}
    if before.rstrip().endswith("||") and not after.lstrip().startswith("&&"):
        return {"false": "false"}
    return {"true": "true", "false": "false"}


def _similar_comparisons(part: str) -> dict[str, str]:
    """The part with each similar operator, by that operator."""
    comparison = _COMPARISON.search(part)
    # Roles, instances and sets have no order.
    if comparison is None or (comparison[1] in ("==", "!=") and not re.search("term|epoch", part)):
        return {}
    return {new: part.replace(comparison[0], f" {new} ", 1) for new in _NEIGHBOURS[comparison[1]]}
