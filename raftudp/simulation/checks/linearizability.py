"""Checks whether a history is linearizable: whether one order of its operations explains all
results.

Each key is checked separately, because linearizability is local (Herlihy and Wing, 1990, section
3.1). The search is that of Wing and Gong with Lowe's memoisation ("Testing for linearizability",
2017): place any operation next that no remaining operation ended before, go back if none fits, and
never visit a configuration (placed operations, current value) twice. Operations with equal times
count as concurrent.

These rules shorten the search without missing a valid order:

1. *An operation that fits and changes nothing is placed at once.* If a valid order has it later, it
   can be moved here without any effect on the others.
2. *The last write of a value is not overwritten while an operation still has to see that value.*
3. *Values that no remaining operation asks about are equivalent.*
4. *A write that nobody can notice is placed together with another write, directly before it.* This
   holds if no remaining operation needs its value, and none succeeds because of a different value.
5. *An operation of unknown outcome is used only directly before an operation that fails without
   it.* Proof: take a valid order with as few of them as possible. Each one has an effect that some
   operation notices, otherwise it could be left out. Move it to just before the first operation
   that fails without it. This is allowed, because it never returned. The operations in between do
   not change the value; if one did, no later operation could notice the moved one. So an unknown
   write whose value nobody sees costs nothing. The exception is a failed compare, or a delete that
   found something: these may need any other value, so such writes are tried for them. Among unknown
   operations with the same effect, the one invoked first is used first, because they can be
   exchanged. A configuration is no better than a visited one if it has used the same unknown
   operations and more.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from enum import StrEnum
from typing import Final, NamedTuple

from raftudp.simulation.checks.history import (
    NOTHING,
    Content,
    KnownEffect,
    Recorded,
    describe,
    effect,
    may_matter,
    revisions_violated,
    shown,
)

STATES_MAXIMUM: Final = 1_000_000
"""The largest number of search states (operations ordered so far, and current value) that are
visited for one key. Each takes about 15 microseconds and up to 200 bytes.
"""
SHRINKING_STATES_MAXIMUM: Final = 50_000
"""The largest number of search states that are visited to shorten the explanation of a failure."""
LINES_MAXIMUM: Final = 30
"""The largest number of operations that are listed as the shortened history of a failure."""


class SearchResult(StrEnum):
    """The result of the search."""

    LINEARIZABLE = "linearizable"
    VIOLATED = "not linearizable"
    UNDECIDED = "undecided"
    """The search reached its limit of states before it found a valid order or ruled out all
    orders.
    """


class Verdict(NamedTuple):
    """The result of the linearizability check for a whole history. Keys are checked separately, and
    `answer` is the worst of their results.
    """

    answer: SearchResult
    keys: int
    operations: int
    states: int
    """The number of search states (operations ordered so far, and current value) that were visited,
    for all keys together.
    """
    explanations: tuple[str, ...]
    """An explanation of several lines for each key that is not linearizable or undecided."""


def check(operations: Iterable[Recorded], *, states_maximum: int = STATES_MAXIMUM) -> Verdict:
    """Check whether a history is linearizable. `operations` may be in any order. The search visits
    at most `states_maximum` states for each key.

    Revisions are checked first, if there are any.
    """
    keys: defaultdict[bytes, list[Recorded]] = defaultdict(list)
    for recorded in operations:
        keys[recorded.key].append(recorded)

    count = sum(len(of_key) for of_key in keys.values())
    verdict = Verdict(
        SearchResult.LINEARIZABLE, keys=len(keys), operations=count, states=0, explanations=()
    )

    for key, of_key in sorted(keys.items()):
        answer, states, complaint = _judge(of_key, states_maximum)
        verdict = verdict._replace(states=verdict.states + states)
        if answer is not SearchResult.LINEARIZABLE:
            worst = verdict.answer if verdict.answer is SearchResult.VIOLATED else answer
            line = f"key {shown(key)} is {answer}: {complaint}"
            verdict = verdict._replace(answer=worst, explanations=(*verdict.explanations, line))
    return verdict


class _KeyVerdict(NamedTuple):
    """The result of the search for one key, with the number of states that it visited."""

    answer: SearchResult
    states: int
    complaint: str | None = None
    """Why the key is violated or undecided. None if it is linearizable."""


def _judge(operations: Sequence[Recorded], states_maximum: int) -> _KeyVerdict:
    complaint = revisions_violated(operations)
    if complaint is not None:
        return _KeyVerdict(SearchResult.VIOLATED, 0, complaint)

    search = _Search(operations, states_maximum)
    answer = search.run()
    if answer is SearchResult.LINEARIZABLE:
        return _KeyVerdict(answer, search.states)

    lines = search.complaint()
    if answer is SearchResult.VIOLATED:
        core = shrink(operations)
        lines.append("these operations alone are not linearizable (unknown: any outcome fails)")
        lines += [f"  {describe(recorded)}" for recorded in core[:LINES_MAXIMUM]]
    return _KeyVerdict(answer, search.states, "\n".join(lines))


# ---- the search

_NONE: Final = -1
"""The number that stands for no value (`NOTHING`) or for no operation. In a list of counts by value
number, it is the index of the last item, which counts `NOTHING`.
"""
_ABSENT: Final = 0
_OTHER: Final = 1
"""The value number shared by all values that no read returned and no compare expects. The remaining
values have the numbers 2, 3, ...
"""


class _Problem:
    """The operations of one key, with numbers for their values.

    Completed operations have the numbers 0 to `completed` - 1, in the order of their invocations.
    Those of unknown outcome follow, in the same order.
    """

    def __init__(self, operations: Iterable[Recorded]) -> None:
        relevant = filter(may_matter, operations)
        ordered = sorted(
            relevant, key=lambda recorded: (recorded.returned is None, recorded.invoked)
        )
        effects = [effect(recorded) for recorded in ordered]

        numbers: dict[Content, int] = {NOTHING: _NONE, None: _ABSENT}
        for met in effects:
            for content in (met.requires, met.refuses):
                if content not in numbers:
                    numbers[content] = len(numbers)

        self.operations = ordered
        self.completed = sum(recorded.returned is not None for recorded in ordered)
        self.values = len(numbers)
        self.contents = {number: content for content, number in numbers.items()}
        self.invoked = [recorded.invoked for recorded in ordered]
        self.returned = [r.returned for r in ordered if r.returned is not None]
        self.requires = [numbers[met.requires] for met in effects]
        self.refuses = [numbers[met.refuses] for met in effects]
        self.becomes = [numbers.get(met.becomes, _OTHER) for met in effects]

        classes: defaultdict[tuple[int, int], list[int]] = defaultdict(list)
        for i in range(self.completed, len(ordered)):
            classes[self.requires[i], self.becomes[i]].append(i)
        self.classes = list(classes.values())
        """The numbers of the operations with an unknown outcome, in groups that require and write
        the same values. Each group is in the order of invocation.
        """

    def counted(self, numbers: Sequence[int]) -> list[int]:
        """Count the occurrences of each value number in `numbers`. The result is indexed by value
        number, and its last item is the count of `_NONE`.
        """
        count = Counter(numbers)
        return [count[number] for number in range(self.values)] + [count[_NONE]]


class _Search:
    """One search through the possible orders of one key's operations."""

    def __init__(self, operations: Iterable[Recorded], states_maximum: int) -> None:
        problem = self._problem = _Problem(operations)
        completed = self._completed = problem.completed
        self.states = 0
        self._states_maximum = states_maximum
        self._value = _ABSENT
        self._order: list[int] = []
        """The numbers of the operations that the search has put in order so far."""

        # The remaining completed operations, as a doubly linked ring. The last index is its head.
        self._after = [*range(1, completed + 1), 0]
        self._before = [completed, *range(completed)]
        self._placed_bits = 0
        self._used_bits = 0
        self._used_of_class = [0] * len(problem.classes)
        self._class_of = {i: c for c, members in enumerate(problem.classes) for i in members}
        self._classes_giving: defaultdict[int, list[int]] = defaultdict(list)
        for number, members in enumerate(problem.classes):
            self._classes_giving[problem.becomes[members[0]]].append(number)

        # Counters by value, for the operations that are not placed or used yet.
        self._observers = problem.counted(problem.requires[:completed])
        self._refusers = problem.counted(problem.refuses[:completed])
        self._writers = problem.counted(problem.becomes)
        self._refusers_left = completed - self._refusers[_NONE]
        self._wanted = problem.counted(problem.requires[completed:])
        """The number of compares with an unknown outcome that expect a value, indexed by value
        number.
        """

        self._visited: dict[tuple[int, int, int], list[int]] = {}
        self._best: tuple[int, list[int], int, list[int]] = (-1, [], _ABSENT, [])
        """The longest order so far: its number of completed operations, its operations, the value
        after it, and the candidates to continue.
        """

    def run(self) -> SearchResult:
        """Look, depth first, for an order of the operations that explains all results."""
        if self._unwritten():
            return SearchResult.VIOLATED

        # The current path. Each frame has the number of placed operations, the value, and the moves
        # not tried yet.
        frames: list[tuple[int, int, Iterator[tuple[int, ...]]]] = []
        while True:
            candidates = self._place_observers()
            if not candidates:
                return SearchResult.LINEARIZABLE

            self.states += 1
            moves = self._moves(candidates) if self._is_new() else []
            is_enough = self.states >= self._states_maximum
            if is_enough or not moves:
                self._note(candidates)
            if is_enough:
                return SearchResult.UNDECIDED

            frames.append((len(self._order), self._value, iter(moves)))
            while frames:
                placed, value, rest = frames[-1]
                while len(self._order) > placed:
                    self._take_back()
                self._value = value
                move = next(rest, None)
                if move is not None:
                    for i in move:
                        self._place(i)
                    break
                frames.pop()
            else:
                return SearchResult.VIOLATED

    def _unwritten(self) -> list[int]:
        """Completed operations that saw a value that no operation wrote."""
        seen = enumerate(self._problem.requires[: self._completed])
        return [i for i, value in seen if value > _ABSENT and not self._writers[value]]

    # ---- placing operations

    def _place(self, i: int) -> None:
        problem = self._problem
        self._order.append(i)

        if i < self._completed:
            after = self._after[i]
            before = self._before[i]
            self._after[before] = after
            self._before[after] = before
            self._placed_bits |= 1 << i
            self._observers[problem.requires[i]] -= 1
            refused = problem.refuses[i]
            if refused != _NONE:
                self._refusers[refused] -= 1
                self._refusers_left -= 1
        else:
            self._used_bits |= 1 << (i - self._completed)
            self._used_of_class[self._class_of[i]] += 1

        becomes = problem.becomes[i]
        self._writers[becomes] -= 1
        if becomes != _NONE:
            self._value = becomes

    def _take_back(self) -> None:
        """Backtrack by removing the last operation from the order built so far. The caller must
        restore the key's current value.
        """
        problem = self._problem
        i = self._order.pop()

        if i < self._completed:
            self._after[self._before[i]] = self._before[self._after[i]] = i
            self._placed_bits ^= 1 << i
            self._observers[problem.requires[i]] += 1
            refused = problem.refuses[i]
            if refused != _NONE:
                self._refusers[refused] += 1
                self._refusers_left += 1
        else:
            self._used_bits ^= 1 << (i - self._completed)
            self._used_of_class[self._class_of[i]] -= 1

        self._writers[problem.becomes[i]] += 1

    def _place_observers(self) -> list[int]:
        """Append to the order each operation that may come next, agrees with the current value and
        changes nothing (rule 1 of this module). Return the other operations that may come next.

        One pass is enough: an operation that was invoked later cannot return before the start of
        one that was seen earlier.
        """
        problem = self._problem
        value = self._value
        candidates = []
        deadline = None

        i = self._after[self._completed]
        while i != self._completed:
            if deadline is not None and problem.invoked[i] > deadline:
                break

            if problem.becomes[i] == _NONE and self._fits(i, value):
                self._place(i)
            else:
                candidates.append(i)
                if deadline is None or problem.returned[i] < deadline:
                    deadline = problem.returned[i]
            i = self._after[i]

        return candidates

    def _fits(self, i: int, value: int) -> bool:
        return self._problem.requires[i] in (_NONE, value) and self._problem.refuses[i] != value

    def _is_new(self) -> bool:
        """Whether neither the current search state nor a better one (rule 5 of this module) was
        visited before. Marks a new state as visited.
        """
        value = self._value
        if not (self._observers[value] or self._refusers[value] or self._wanted[value]):
            value = _OTHER  # rule 3
        first = self._after[self._completed]
        used = self._visited.setdefault((first, self._placed_bits >> first, value), [])
        if any(bits & ~self._used_bits == 0 for bits in used):
            return False
        used.append(self._used_bits)
        return True

    # ---- possible next operations

    def _moves(self, candidates: list[int]) -> list[tuple[int, ...]]:
        """Return the sequences of operations that the search can append to its order next.

        Each sequence ends with one of `candidates`. Sequences that need no operation of unknown
        outcome come first. Within both groups, the candidate that returned earliest comes first.
        """
        problem = self._problem
        value = self._value
        in_turn = sorted(candidates, key=problem.returned.__getitem__)
        deadline = problem.returned[in_turn[0]]
        pinning = 0 if self._writers[value] else self._observers[value]
        unnoticed = self._unnoticed(candidates)

        direct: list[tuple[int, ...]] = []
        helped: list[tuple[int, ...]] = []
        for i in in_turn:
            own_observers = 1 if problem.requires[i] == value else 0
            if pinning > own_observers:
                continue  # rule 2
            if not self._fits(i, value):
                helped += [(*chain, i) for chain in self._chains(i, deadline)]
            elif problem.requires[i] == problem.refuses[i] == _NONE:
                overwritten = [other for other in unnoticed if other != i]
                direct.append((*overwritten, i))
            else:
                direct.append((i,))

        return direct + helped

    def _unnoticed(self, candidates: list[int]) -> list[int]:
        """The writes among `candidates` whose values no remaining operation can observe. They may
        be ordered directly before any other write (rule 4 of this module).
        """
        if self._refusers_left:
            return []
        requires = self._problem.requires
        becomes = self._problem.becomes

        unnoticed = []
        for i in candidates:
            if requires[i] != _NONE:
                continue
            written = becomes[i]
            if not (self._observers[written] or self._wanted[written]):
                unnoticed.append(i)
        return unnoticed

    def _chains(self, i: int, deadline: int) -> Iterator[tuple[int, ...]]:
        """Yield sequences of operations with unknown outcomes that change the current value so that
        operation `i` can come next (rule 5 of this module).

        One operation is enough to replace a refused value. A required value comes from the last
        operation of a chain. Each operation of the chain needs the one before it, and no value
        occurs twice.
        """
        problem = self._problem
        value = self._value
        if problem.refuses[i] == value:
            for number in range(len(problem.classes)):
                u = self._unused(number, deadline)
                if u != _NONE and problem.becomes[u] != value and self._fits(u, value):
                    yield (u,)
            return

        unfinished: list[tuple[int, tuple[int, ...]]] = [(problem.requires[i], ())]
        while unfinished:
            needed, chain = unfinished.pop()
            for number in self._classes_giving[needed]:
                u = self._unused(number, deadline)
                if u == _NONE:
                    continue

                required = problem.requires[u]
                if self._fits(u, value):
                    yield (u, *chain)
                elif all(required != problem.becomes[later] for later in chain):
                    unfinished.append((required, (u, *chain)))

    def _unused(self, number: int, deadline: int) -> int:
        """The first unused operation in the group `_Problem.classes[number]`, if it was invoked by
        `deadline`. Otherwise `_NONE`.
        """
        members = self._problem.classes[number]
        used = self._used_of_class[number]
        if used >= len(members):
            return _NONE

        first_unused = members[used]
        return first_unused if self._problem.invoked[first_unused] <= deadline else _NONE

    # ---- explanations

    def _note(self, candidates: list[int]) -> None:
        """Save the current order of operations for the failure message, if it has the most
        completed operations so far.
        """
        placed = len(self._order) - self._used_bits.bit_count()
        if placed > self._best[0]:
            self._best = (placed, list(self._order), self._value, candidates)

    def complaint(self) -> list[str]:
        """A few lines that say how far the search came."""
        operations = self._problem.operations
        unwritten = self._unwritten()
        if unwritten:
            return [
                "no operation wrote the value that this one saw",
                f"  {describe(operations[unwritten[0]])}",
            ]

        placed, order, value, candidates = self._best
        now = shown(self._problem.contents[value]) if value != _OTHER else "unseen by any operation"
        there = {*order, *candidates}
        later = (i for i in range(self._completed) if i not in there)
        saw = [i for i in later if self._problem.requires[i] == value]

        return [
            f"{placed} of {self._completed} completed operations fit in one order. It ends with",
            *(f"  {describe(operations[i])}" for i in order[-3:]),
            f"the value is then {now}. None of these fits next ({self.states} configurations):",
            *(f"  {describe(operations[i])}" for i in candidates),
            *(f"  {describe(operations[i])}, which sees this value last" for i in saw[-1:]),
        ]


# ---- shortening the explanation


def shrink(
    operations: Iterable[Recorded], *, states_maximum: int = SHRINKING_STATES_MAXIMUM
) -> list[Recorded]:
    """Remove from one key's history what is not needed to show that it is not linearizable.

    Operations that change nothing are left out, and others get an unknown outcome. This allows
    every order that was allowed before, so the short history fails for a reason that the whole one
    has too. The result is short, but not always the shortest possible.
    """
    ordered = sorted(filter(may_matter, operations), key=lambda recorded: recorded.invoked)
    certain = [i for i, recorded in enumerate(ordered) if recorded.outcome is KnownEffect.DONE]
    states_left = states_maximum

    def fails(kept: list[int]) -> bool:
        nonlocal states_left
        search = _Search(_knowing(ordered, kept), states_left)
        answer = search.run()
        states_left -= search.states + 1
        return answer is SearchResult.VIOLATED

    # Try without the operations that only rule out a value. Then unknown writes whose value nobody
    # saw are removed too, and the rest is fast.
    plain = [i for i in certain if effect(ordered[i]).refuses is NOTHING]
    if fails(plain):
        certain = plain

    size = len(certain) // 2
    while size and states_left > 0:
        length = len(certain)
        for end in range(length, 0, -size):
            kept = certain[: max(0, end - size)] + certain[end:]
            if states_left > 0 and fails(kept):
                certain = kept
        if size > 1 or len(certain) == length:
            size //= 2
    return _knowing(ordered, certain)


def _knowing(operations: Sequence[Recorded], certain: Iterable[int]) -> list[Recorded]:
    """Return a history in which only the operations at the indexes `certain` keep their outcomes.
    Other operations get an unknown outcome if they could help to explain these, and are omitted
    otherwise.
    """
    history = {i: operations[i] for i in certain}
    effects = [effect(recorded) for recorded in history.values()]
    seen = {met.requires for met in effects}
    any_value_helps = any(met.refuses is not NOTHING for met in effects)

    size = -1
    # An unknown compare may help, and may itself need another operation.
    while size < len(history):
        size = len(history)
        for i, recorded in enumerate(operations):
            becomes = effect(recorded).becomes
            if i not in history and becomes is not NOTHING and (any_value_helps or becomes in seen):
                history[i] = recorded._replace(
                    result=None, returned=None, outcome=KnownEffect.UNKNOWN
                )
                seen.add(effect(history[i]).requires)

    return [history[i] for i in sorted(history)]
