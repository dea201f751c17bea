"""Limits what all requests of a server use together, and what those of one token use."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager

from raftudp.serving.responses import HttpError
from raftudp.serving.settings import NO_LIMITS, TokenLimits


class Quota:
    """A number of watches, requests or bytes."""

    def __init__(
        self,
        maximum: int,
        what: str,
        per_token: TokenLimits = NO_LIMITS,
        token_maximum: int | None = None,
    ) -> None:
        """`token_maximum` is for the tokens for which `per_token` has no limit."""
        self._token_maximum = token_maximum
        self._maximum = maximum
        self._what = what
        self._per_token = per_token
        self.used = 0
        self._by_token: Counter[str] = Counter()

    @contextmanager
    def use(self, amount: int = 1, token_name: str = "") -> Iterator[None]:
        """Use a part during a block. Raises HttpError as `take` does."""
        self.take(amount, token_name)
        try:
            yield
        finally:
            self.give_back(amount, token_name)

    def take(self, amount: int, token_name: str) -> None:
        """Raises HttpError if nothing is left. The last request may exceed the maximum, so that a
        large one is possible at all.
        """
        if not amount:
            return
        own_maximum = self._per_token.of(token_name)
        if own_maximum is None:
            own_maximum = self._token_maximum
        if own_maximum is not None and self._by_token[token_name] >= own_maximum:
            raise HttpError(
                429,
                f"the token {token_name!r} has reached its limit of {own_maximum:,} {self._what} at"
                " this gateway: end some of them, or ask the administrator for a higher limit",
            )
        if self.used >= self._maximum:
            error = HttpError(
                429,
                f"this gateway has reached its limit of {self._maximum:,} {self._what}: try again"
                " later, or run more gateways",
            )
            raise error.naming_top_token(self._by_token)
        self.used += amount
        self._by_token[token_name] += amount

    def give_back(self, amount: int, token_name: str) -> None:
        """Undo `take`."""
        self.used -= amount
        self._by_token[token_name] -= amount
        if not self._by_token[token_name]:
            del self._by_token[token_name]
