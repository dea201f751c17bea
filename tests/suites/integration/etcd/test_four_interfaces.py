"""Python, the shell, HTTP and etcd's API agree on values, revisions, leases and events."""

import os
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from itertools import islice, product
from pathlib import Path
from random import Random

import pytest

from tests.suites.integration import commands
from tests.suites.integration.etcd.administering import run
from tests.suites.integration.etcd.clients import Grpc
from tests.suites.integration.etcd.interfaces import (
    PREFIX,
    Etcd,
    Gateway,
    Interface,
    Key,
    Python,
    Shell,
)
from tests.suites.integration.etcd.servers import OPEN, server
from tests.suites.integration.http_gateway.callers import cluster_options, gateway_process, until
from tests.suites.integration.replicas import RealCluster

KEYS = [f"{PREFIX}{number}" for number in range(7)]
FIRST_SEED, LAST_SEED = map(int, os.environ.get("ETCD_SEEDS", "1-1").split("-"))


class Model:
    """What all interfaces must show. It learns only the revisions of writes, and lease IDs."""

    def __init__(self, random: Random) -> None:
        self.random = random
        self.keys: dict[str, Key] = {}
        self.leases: list[int] = []
        self.revision = 0
        self.moments: dict[int, dict[str, Key]] = {}
        self.events: list[Key] = []

    def put(self, writer: Interface) -> None:
        key = self.random.choice(KEYS)
        value = self._value()
        self._apply(writer.put(key, value, 0), {key: value})

    def put_with_lease(self, writer: Interface) -> None:
        if len(self.leases) < 2:
            self.leases.append(writer.grant())
        key = self.random.choice(KEYS)
        value = self._value()
        lease = self.random.choice(self.leases)
        self._apply(writer.put(key, value, lease), {key: value}, lease)

    def put_keeping_lease(self, writer: Interface) -> None:
        self.put_with_lease(writer)
        key = self.random.choice(sorted(self.keys))
        value = self._value()
        self._apply(writer.put_keeping_lease(key, value), {key: value}, self.keys[key].lease)

    def delete(self, writer: Interface) -> None:
        key = self.random.choice(KEYS)
        self._apply(writer.delete(key), {key: None})

    def transact(self, writer: Interface) -> None:
        *written, deleted = self.random.sample(KEYS, 4)
        puts = {key: self._value() for key in written}
        self._apply(writer.transact(puts, deleted), {**puts, deleted: None})

    def revoke(self, writer: Interface) -> None:
        self.put_with_lease(writer)
        lease = self.leases.pop(self.random.randrange(len(self.leases)))
        self._apply(writer.revoke(lease), dict.fromkeys(self._keys_of(lease)))

    def _value(self) -> str:
        return f"v{self.random.getrandbits(32)}"

    def _keys_of(self, lease: int) -> list[str]:
        return sorted(key for key, item in self.keys.items() if item.lease == lease)

    def _apply(self, revision: int, values: Mapping[str, str | None], lease: int = 0) -> None:
        """None deletes a key. A write that changes nothing must name the current revision."""
        changes = {key: value for key, value in values.items() if value or key in self.keys}
        assert revision > self.revision if changes else revision == self.revision
        for key, value in changes.items():
            old = self.keys.pop(key, Key(key, 0, None, revision))
            if value is not None:
                numbers = old.create_revision, old.version + 1, lease
                self.keys[key] = Key(key, revision, value, *numbers)
            self.events.append(self.keys.get(key, Key(key, revision)))
        self.revision = revision
        self.moments[revision] = dict(self.keys)

    def check(self, reader: Interface) -> None:
        """The present keys, and one other random read."""
        assert reader.read_all(None) == (self.revision, sorted(self.keys.values()))
        key = self.random.choice(KEYS)
        revision, then = self.random.choice(list(self.moments.items()))
        match self.random.randrange(4):
            case 0:
                assert reader.get(key, None) == self.keys.get(key)
            case 1:
                assert reader.get(key, revision) == then.get(key)
            case 2:
                assert reader.read_all(revision) == (revision, sorted(then.values()))
            case _:
                assert reader.leases() == {lease: self._keys_of(lease) for lease in self.leases}

    def begin(self, reader: Interface, *, is_restored: bool) -> None:
        """Revisions have jumped. A restore gives each key a new one, and keeps all else."""
        revision, keys = reader.read_all(None)
        assert self.revision < revision < 2**53
        if is_restored:
            assert all(self.revision < item.revision <= revision for item in keys)
            self.keys = {
                key: item._replace(revision=new.revision)
                for (key, item), new in zip(sorted(self.keys.items()), keys, strict=True)
            }
        self.revision = revision
        self.moments = {revision: dict(self.keys)}


WRITES = (
    Model.put,
    Model.put_with_lease,
    Model.put_keeping_lease,
    Model.delete,
    Model.transact,
    Model.revoke,
)


def change_and_compare(model: Model, interfaces: Sequence[Interface]) -> None:
    """Each interface makes each kind of write, in a random order."""
    model.transact(model.random.choice(interfaces))  # a watch has started when it has shown a key
    with ExitStack() as stack:
        watches = [stack.enter_context(interface.watch()) for interface in interfaces]
        for watch in watches:
            assert list(islice(watch, len(model.keys))) == sorted(model.keys.values())
        writes = list(product(interfaces, WRITES))
        for writer, write in model.random.sample(writes, len(writes)):
            model.events.clear()
            write(model, writer)
            for reader, watch in zip(interfaces, watches, strict=True):
                assert list(islice(watch, len(model.events))) == model.events, (writer, reader)
                if reader is not writer:
                    model.check(reader)


@pytest.mark.timeout(400)
@pytest.mark.parametrize("seed", range(FIRST_SEED, LAST_SEED + 1))
def test_all_interfaces_agree_also_after_a_recovery_and_a_restore(
    tmp_path: Path, seed: int
) -> None:
    """The two servers run all the time. The restore loses the writes after its backup."""
    model = Model(Random(seed))
    backup = str(tmp_path / "backup")
    with (
        RealCluster(tmp_path, 3) as cluster,
        gateway_process(cluster) as (http, _),
        # With this option the server announces no address, so only the test changes the revision.
        server(cluster, *OPEN, "--advertise-urls", "http://etcd.example:2379") as port,
        Grpc(port) as call,
    ):
        others: list[Interface] = [Shell(cluster), Gateway(http), Etcd(call)]

        def await_servers() -> None:
            until(lambda: http("GET /v1/keys").status == 200 and not call.error("Range", key=b"a"))

        with cluster.client() as client:
            python = Python(client)
            change_and_compare(model, [python, *others])

            until(lambda: client.compare().equal)
            cluster.restart("ss-1", "ss-2")
            confirmation = "--accept-data-loss", "--yes", client.cluster_id.hex()
            run(cluster, "recover", "--from", "ss-0", *confirmation)
            await_servers()
            model.begin(python, is_restored=False)
            change_and_compare(model, [python, *others])

            model.put_with_lease(python)
            assert commands.call("backup", backup, *cluster_options(cluster)).returncode == 0
            model.revision = python.put(KEYS[0], "lost", 0)

        cluster.restart(*cluster.names)
        cluster.marker_file.unlink()
        run(cluster, "restore", "--in-memory", backup)
        await_servers()
        with cluster.client() as client:
            python = Python(client)
            model.begin(python, is_restored=True)
            change_and_compare(model, [python, *others])
