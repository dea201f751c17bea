"""The regular searches and random runs. README.md describes their bounds."""

import os

from raftudp.core.consensus.trace import Action
from tests.suites.model.spin import Bounds

CHANGES = {"CHANGE_UNDONE", "ELECTION_AFTER_CHANGE"}
RECOVERY = Bounds(spares="C", entries=1, losses=2, recovers=True)

SEARCHES: dict[str, tuple[Bounds, set[str]]] = {
    "old-messages": (
        Bounds(slow_disk=True, followers_commit=True, tries_all=True),
        {"READ", "LOSS_IN_RESTART"},
    ),
    "old-terms": (Bounds(terms=3, candidates="AB", followers_commit=True, tries_all=True), set()),
    "elections": (Bounds(terms=4, candidates="AB", losses=1), set()),
    "long-logs": (Bounds(terms=3, entries=3, candidates="AB"), set()),
    "disks": (Bounds(losses=1, slow_disk=True, followers_commit=True), set()),
    "return": (Bounds(spares="C", entries=3, losses=1), {"VACATE", "FILL", *CHANGES}),
    "twins": (
        Bounds(spares="A", twins=True, followers_commit=True, removable="B"),
        {"VACATE", "REMOVE"},
    ),
    "vacated": (Bounds(spares="C", twins=True, followers_commit=True), {"VACATE", "FILL"}),
    "growth": (
        Bounds(members=2, new_names=1, entries=3, losses=1, removable="ABC"),
        {"ADD", "REMOVE", *CHANGES},
    ),
    "four": (Bounds(members=4, terms=3, removable="AB", candidates="AB"), {"REMOVE", *CHANGES}),
    "recovery": (RECOVERY._replace(terms=3), {"NEW_EPOCH", "ADD_IN_NEW_EPOCH"}),
    "alone": (Bounds(members=1, new_names=2, entries=3, followers_commit=True), {"ADD"}),
    "shrinking": (Bounds(removable="ABC"), {"REMOVE"}),
    "split-votes": (Bounds(members=4), set()),
    "epochs": (Bounds(terms=3, entries=1, recovers=True, followers_commit=True), {"NEW_EPOCH"}),
    "vacated-survivor": (
        Bounds(
            spares="C",
            twins=True,
            terms=1,
            entries=1,
            recovers=True,
            followers_commit=True,
            tries_all=True,
        ),
        {"VACATE", "NEW_EPOCH", "EARLY_CHANGE", "LEARNER"},
    ),
    "confirmers": (
        Bounds(spares="C", losses=1, confirmed_reads=True),
        {"CONFIRMED_READ", "VACATE", "FILL"},
    ),
    "changing-confirmers": (
        Bounds(
            members=1,
            new_names=2,
            entries=3,
            removable="ABC",
            restarts=False,
            confirmed_reads=True,
        ),
        {"CONFIRMED_READ", "ADD", "REMOVE"},
    ),
    "recovered-confirmers": (
        Bounds(terms=3, entries=1, losses=1, recovers=True, restarts=False, confirmed_reads=True),
        {"NEW_EPOCH"},
    ),
}
"""With what each one must reach."""

SEEDS = int(os.environ.get("MODEL_SEEDS", "10"))
WIDE = Bounds(terms=6, entries=7, losses=1, followers_commit=True)
RUNS = {
    "raft": (WIDE._replace(members=5, slow_disk=True), {Action.TRUNCATE, Action.RESUME}),
    "returns": (WIDE._replace(spares="CA", twins=True), {Action.VACATE, Action.FILL}),
    "resizing": (
        WIDE._replace(new_names=2, spares="B", removable="ABCDE", slow_disk=True),
        {Action.ADD, Action.REMOVE},
    ),
    "recovery": (
        WIDE._replace(spares="BC", twins=True, terms=4, entries=5, losses=2, recovers=True),
        {Action.ADOPT_EPOCH, Action.ADD},
    ),
}
"""With what the real servers must do in them."""
