"""A faster way to create a NamedTuple. It is less readable, so only hot paths use it."""

from __future__ import annotations

from typing import Final

new_tuple: Final = tuple.__new__
"""`new_tuple(Class, (field, ...))` is the NamedTuple `Class(field, ...)`, in half the time."""
