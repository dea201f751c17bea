"""Version 0.5.0 has lower limits for keys and values. Its clients meet larger ones."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest

from raftudp.client.keys.watches import Position
from raftudp.common.compat.limits import KEY_BYTES_OLD, VALUE_BYTES_OLD
from tests.suites.integration.released_version import released_source
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster, clean_environment

pytestmark = [pytest.mark.release, pytest.mark.timeout(300)]
OLD_CLIENT = """
import asyncio, json, sys
from itertools import islice
from raftudp import AsyncClient, Client, ClientError
from raftudp.client.keyspace import Keyspace, Range

options = dict(servers=sys.argv[1], key_file=sys.argv[2], timeout=60)
position, told = sys.argv[3], {}

def etcd(call):
    async def main():
        async with AsyncClient(**options) as other:
            return await call(Keyspace(other))
    return asyncio.run(main())

def note(name, call):
    try:
        told[name] = len(call())
    except ClientError as error:
        told[name] = type(error).__name__

with Client(**options) as client:
    for name in ("ordinary/", "key/", "value/"):
        key, end = name.encode(), name[:-1].encode() + b"0"
        note(f"list {name}", lambda: client.list(name))
        note(f"range {name}", lambda: etcd(lambda space: space.range(Range(key, end))).items)
        note(f"watch {name}", lambda: [*islice(client.watch(name, after=position), 4)])
        after = int(sys.argv[4])
        read = lambda space: space.watch(key + b"3", end, after=after).read()
        note(f"events {name}", lambda: etcd(read).events[:1])
    note("get ordinary", lambda: client.get("ordinary/1").value)
    note("get", lambda: client.get("value/3").value)
    note("lease", lambda: etcd(lambda space: space.time_to_live(7, with_keys=True)).keys)
print(json.dumps(told))
"""


def test_old_clients_are_refused_only_what_they_can_not_decode(tmp_path: Path) -> None:
    """No call waits for its timeout. The large key comes after a long page, in a series."""
    source = released_source("0.5.0")
    value = bytes(VALUE_BYTES_OLD)
    with RealCluster(tmp_path, 1) as cluster, cluster.client(timeout=TIMEOUT_S) as client:
        client.grant_leases({7: 600_000}, timeout=TIMEOUT_S)
        revision = client.put("first", "").revision
        position = Position(client.cluster, revision)
        for prefix in ("ordinary/", "key/", "value/"):
            for number in range(3):
                client.put(f"{prefix}{number}", value)
        client.put("ordinary/3".ljust(KEY_BYTES_OLD), value)
        client.put("key/3".ljust(KEY_BYTES_OLD + 1), "", lease=7)
        client.put("value/3", value + b"v")
        arguments = [cluster.addresses["ss-0"], cluster.key_file, position, revision]
        output = subprocess.check_output(
            [sys.executable, "-c", OLD_CLIENT, *map(str, arguments)],
            cwd=source,
            env=clean_environment(),
        )
    errors = {"list": "NotDone", "range": "NotDone", "watch": "ChangesLost", "events": "Compacted"}
    assert json.loads(output) == {
        **{f"{call} ordinary/": 1 if call == "events" else 4 for call in errors},
        **{f"{call} {name}": errors[call] for call in errors for name in ("key/", "value/")},
        "get ordinary": VALUE_BYTES_OLD,
        "get": "NotDone",
        "lease": "NotDone",
    }
