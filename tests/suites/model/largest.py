"""The largest search: `python -m tests.suites.model.largest`. README.md has its result."""

from tests.suites.model.spin import Bounds, search

LARGEST = Bounds(spares="C", terms=3, entries=4, losses=1, removable="AC")

if __name__ == "__main__":
    states, reached = search(LARGEST, hash_bits=26)
    print(f"The search is complete: {states:,} states. It reached {', '.join(sorted(reached))}.")
