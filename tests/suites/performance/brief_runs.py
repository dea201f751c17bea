"""A short run of each command that a page names for a figure."""

ONCE = "--rounds=1 --seconds=0.3"
RATES = r"rate_per_s +\| +[0.]*[1-9][^|]+\| +[0.]*[1-9]"
"""Of both sides."""

BRIEF_RUNS = {
    "calls etcd put 64": r"\d  client\.session",
    "model.long_searches survivor": r"complete, [\d,]+ states",
    "model.mutants update_term": r"\d+ of \d+ mutants survive",
    f"performance.ceilings {ONCE}": "reads, etcd's API",
    f"performance.compare api-update api-read-different http-read {ONCE}": f"(?s)({RATES}.*){{3}}",
    f"performance.compare threads-write-one asyncio-read-64B {ONCE}": RATES,
    f"performance.compare pure-write-one {ONCE}": RATES,
    f"performance.compare release-steady release-watch {ONCE}": f"(?s)({RATES}.*){{2}}",
    f"performance.compare release-serial {ONCE}": RATES,
    f"performance.compare release-increments release-jobs {ONCE}": f"(?s)({RATES}.*){{2}}",
    f"performance.compare start release-footprint {ONCE}": r"(?s)(get_ms +\| +\d.*){2}",
    "performance.fast_path --rounds=1": r"get: fast \d+",
    f"performance.gateway_watchers {ONCE}": r"watch every write: \d",
    f"performance.growth store --keys=100 {ONCE}": "100 keys, a second",
    "performance.growth log --log-seconds=1 --seconds=0.1": "MB a replica",
    f"performance.growth members --members=3 {ONCE}": "of 3 servers",
    "performance.links value-150 --link=2,1000 --limit=200": r"\| (yes|no) +\|",
    "performance.lock_handover --workers=4 --seconds=0.3": "turns a second",
    "performance.replay --logs=range-comparison --rounds=1": r"range-comparison +\| \d",
    "performance.returns --keys=100 --writers=1 --settle=0.5": "killed and started again",
    "performance.snapshots --keys=1000": r"\d pieces",
    "performance.start_up --rounds=1": "until the first write",
    "performance.stress watches python-watches --system=raftudp --scale=0.02 --limit=60": (
        r"(?s)\| +0 of 20 .*\| +0 of 10 "
    ),
}
"""The words after `python -m tests.suites.`, and a pattern that the output must have."""
