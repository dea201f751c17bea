"""Maps commands of Unix, `etcdctl`, `redis-cli` and `consul kv` to their raftudp equivalents.

An equivalent is only suggested in an error message. It is never run, because the details differ.
"""

import os
import re
from collections.abc import Container, Sequence
from itertools import dropwhile
from typing import Final

from raftudp.common.sentences import listed
from raftudp_shell.parsing.words import quoted

_PROGRAMS: Final = ("etcdctl", "redis-cli", "consul", "kv")
_OURS: Final = {
    "ls {PREFIX} --keys": "get --keys-only, get --keys, ls --keys-only",
    "ls {PREFIX} --count": "get --count-only",
    "ls {PREFIX}": "get --prefix, get --recurse, get --from-key, ls --prefix, ls --recursive",
    "ls --count": "dbsize",
    "ls": "keys, scan, dir, ll, find, range, hgetall, hkeys",
    "get {KEY} --raw": "get --print-value-only",
    "get {KEY} --details": "get --detailed",
    "get KEY --ttl": "ttl, pttl",
    "get KEY --json": "get --w, get --write-out",
    "get": "cat, show, print, exists, mget, hget, strlen",
    "put KEY VALUE --new": "setnx, set nx",
    "put KEY VALUE --must-exist": "set xx",
    "put KEY VALUE --ttl TIME": "expire, pexpire, setex, psetex, set ex, set px",
    "put KEY VALUE --keep-lease": "put --ignore-lease, set keepttl",
    "put": "insert, update, create, touch, hset, persist",
    "del --prefix {PREFIX}": "delete --recurse, del --recurse",
    'del --prefix ""': "flushall, flushdb",
    "del": "rm, remove, unset, erase, drop, unlink, hdel",
    "submit compare": "cas, put --cas, getset, append",
    "increment {KEY}": "incr",
    "increment KEY N": "incrby",
    "increment {KEY} -1": "decr, decrement",
    "increment KEY -N": "decrby",
    "submit transaction": "txn, multi, exec, mset, rename",
    "submit delete": "submit rm",
    "submit list": "submit keys",
    "watch {PREFIX}": "watch --prefix, subscribe, psubscribe, monitor",
    "store {NAME}|export": "dump",
    "log {NAME}|raftudp logs FILE...": "logs",
    "export": "save, bgsave",
    "import": "load",
    "revert": "undo",
    "du": "memory",
    "lease list": "leases",
    "lease show {ID}": "lease timetolive --keys",
    "lease renew {ID}": "lease keep-alive --once",
    "unlock": "release",
    "queue": "queues, jobs, llen",
    "queue PREFIX retry ID": "retry, requeue",
    "compare": "endpoint hashkv",
    "why --check": "endpoint health, alarm",
    "members": "member list, operator list-peers, cluster nodes",
    "leader transfer NAME": "move-leader, failover, operator transfer-leader",
    "status": "ps, info, health, ping, role, endpoint, cluster",
    "stop": "shutdown, halt",
    "cut": "partition, isolate",
    "forget": "wipe",
    "help": "man",
    "raftudp restore FILE": "snapshot restore",
    "raftudp inspect FILE": "snapshot status, snapshot inspect",
    "raftudp backup FILE": "snapshot",
    "raftudp lock NAME COMMAND": "lock, elect",
    "raftudp --version": "version",
    "raftudp access": "user, auth, acl",
}
"""Maps each raftudp command to its comma-separated equivalents in other tools, for "Did you mean"
errors.

A typed line matches an equivalent if it has the same first word, and contains the equivalent's
other words anywhere. The first match counts. In the raftudp command, `|` separates alternative
suggestions. A name in braces is replaced by the typed argument if there is exactly one.
"""
_ABOUT_KEEPTTL: Final = (
    ". Here a write restarts the time of --ttl, so create a key with --lease if its end is fixed"
)


def about_other_tool(texts: Sequence[str], known: Container[str]) -> str | None:
    """Return a "Did you mean" error message if the words `texts` are a command of another tool, or
    else None.

    `known` has the first words of this shell's commands.
    """
    typed = list(dropwhile(_PROGRAMS.__contains__, texts))
    # The options of Consul have one hyphen.
    words = [re.sub("^-+", "--", text.partition("=")[0].lower()) for text in typed]

    for ours, theirs in _OURS.items():
        for first, *others in map(str.split, theirs.split(",")):
            if words[:1] == [first] and set(others) <= set(words[1:]):
                found = [typed[words.index(word)] for word in (first, *others)]
                rest = [text for text in typed if text not in found and not text.startswith("-")]
                problem = f"'{' '.join(found)}' is unknown"
                if first in known:
                    problem = f"'{found[-1]}' is unknown after '{' '.join(found[:-1])}'"

                commands = ours
                if first == "logs":
                    note, commands = _about_logs(ours, known)
                    problem += note
                elif "keepttl" in others:
                    problem += _ABOUT_KEEPTTL
                meant = (f"'{_filled(one, rest)}'" for one in commands.split("|"))
                return f"{problem}. Did you mean {listed(meant, 'or')}?"

    if typed and len(typed) < len(texts):
        return f"'{texts[0]}' is unknown. Did you mean '{' '.join(map(quoted, typed))}'?"
    return None


def _about_logs(usual: str, known: Container[str]) -> tuple[str, str]:
    """Return a note and the suggestions for `logs`, which depend on where the servers run."""
    from raftudp.common.connection import is_up_running
    from raftudp.system.kubernetes.api import HOST_VARIABLE

    is_shell_of_up = "start" in known
    if is_shell_of_up or is_up_running():
        return ". In another terminal, 'raftudp logs' alone shows all replicas of 'up'", usual
    if HOST_VARIABLE in os.environ:
        return ". A replica's messages are read outside the pod", "log {NAME}|kubectl logs {NAME}"
    return "", usual


def _filled(command: str, arguments: Sequence[str]) -> str:
    is_clear = len(arguments) == 1
    return re.sub(r"{(\w+)}", lambda name: quoted(arguments[0]) if is_clear else name[1], command)
