"""A short run of each command that a page names for a figure."""

ONCE = "--rounds=1 --seconds=0.3"
RATIO = r"\d\.\d\d \| unclear"
"""One round decides nothing."""

BRIEF_RUNS = {
    "calls etcd put 64": r"\d  client\.session",
    "model.long_searches survivor": r"complete, [\d,]+ states",
    "model.mutants update_term": r"\d+ of \d+ mutants survive",
    f"performance.compare http-read-1 http-write-32 {ONCE}": f"(?s)({RATIO}.*){{2}}",
    f"performance.compare python-1 {ONCE}": RATIO,
    f"performance.compare lock-8 command failover {ONCE}": f"(?s)({RATIO}.*){{3}}",
    f"performance.compare watch-* mirrors --scale=0.1 {ONCE}": f"(?s)({RATIO}.*){{7}}",
    f"performance.compare restore backup memory --scale=0.01 {ONCE}": f"(?s)({RATIO}.*){{3}}",
    f"performance.compare read-1 write-1 --previous --no-peer {ONCE}": r"raftudp [\d.]+: \d",
}
"""The words after `python -m tests.suites.`, and a pattern that the output must have."""
