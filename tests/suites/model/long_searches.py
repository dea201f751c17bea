"""Further searches, which together are too long for each change. README.md has their results.

Usage: python -m tests.suites.model.long_searches [NAME...]
"""

import sys

from tests.suites.model.spin import Bounds, search

LONG_SEARCHES = {
    "survivor": Bounds(
        members=2,
        new_names=1,
        spares="B",
        entries=4,
        candidates="C",
        twins=True,
        commands=False,
        restarts=False,
        recovers=True,
        followers_commit=True,
    ),
    "five": Bounds(members=5, spares="E", losses=1),
    "two-returns": Bounds(spares="AC", entries=5, losses=2),
    "lost-quorum": Bounds(spares="BC", losses=2, recovers=True),
    "largest": Bounds(spares="C", terms=3, entries=4, losses=1, removable="AC"),
}

if __name__ == "__main__":
    if not set(sys.argv[1:]) <= set(LONG_SEARCHES):
        sys.exit(f"Unknown search. Choose from: {', '.join(LONG_SEARCHES)}")
    for name in sys.argv[1:] or LONG_SEARCHES:
        states, reached = search(LONG_SEARCHES[name], hash_bits=26, optimises=True)
        print(f"{name}: complete, {states:,} states; reached {', '.join(sorted(reached))}")
