"""The state machine of the manual's guide, and the program that uses it."""

from __future__ import annotations

from tests.suites.manual import blocks

BANK, USAGE = (one.text for one in blocks("guides/python/state-machines.md", "python"))
