"""A short run of each command that a page names for a figure."""

ONCE = "--rounds=1 --seconds=0.3"
RATES = r"rate_per_s +\| +[0.]*[1-9][^|]+\| +[0.]*[1-9]"
"""Of both sides."""

BRIEF_RUNS = {
    "calls etcd put 64": r"\d  client\.session",
    "model.long_searches survivor": r"complete, [\d,]+ states",
    "model.mutants update_term": r"\d+ of \d+ mutants survive",
    f"performance.ceilings {ONCE}": "reads, etcd's API",
    f"performance.compare api-read-different http-write {ONCE}": f"(?s)({RATES}.*){{2}}",
    f"performance.compare threads-read-1MB asyncio-write-64B {ONCE}": RATES,
    f"performance.compare planned-stop {ONCE}": r"quiet_watch_ms +\| +\d[^|]+\| +\d",
    f"performance.compare mirror-read {ONCE}": RATES,
    f"performance.compare release-steady release-watch {ONCE}": f"(?s)({RATES}.*){{2}}",
    f"performance.compare release-serial {ONCE}": RATES,
    f"performance.compare release-increments release-jobs {ONCE}": f"(?s)({RATES}.*){{2}}",
    f"performance.compare start release-footprint {ONCE}": r"(?s)(get_ms +\| +\d.*){2}",
}
"""The words after `python -m tests.suites.`, and a pattern that the output must have."""
