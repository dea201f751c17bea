"""The same few calls through Python, the shell, HTTP and etcd's API, with results in one form."""

import json
import subprocess
import sys
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from typing import Any, NamedTuple, Protocol

from raftudp import Change, Client, Item, LocalCluster
from raftudp.gateways.etcd.protocol.messages import Proto
from tests.suites.integration import commands
from tests.suites.integration.etcd.clients import Grpc
from tests.suites.integration.http_gateway.callers import TIMEOUT_S, Http, cluster_options

PREFIX = "k/"
RANGE = {"key": b"k/", "range_end": b"k0"}
LEASE_S = 900


class Key(NamedTuple):
    """A key with all its numbers. A deletion has only the key and the revision."""

    key: str
    revision: int
    value: str | None = None
    create_revision: int = 0
    version: int = 0
    lease: int = 0


class Interface(Protocol):
    """Writes return their revision. A read at the revision None is of the present."""

    def put(self, key: str, value: str, lease: int) -> int: ...
    def put_keeping_lease(self, key: str, value: str) -> int: ...
    def delete(self, key: str) -> int: ...
    def transact(self, puts: Mapping[str, str], deleted: str) -> int: ...
    def grant(self) -> int: ...
    def revoke(self, lease: int) -> int: ...
    def get(self, key: str, revision: int | None) -> Key | None: ...
    def read_all(self, revision: int | None) -> tuple[int, list[Key]]: ...
    def leases(self) -> dict[int, list[str]]: ...
    def watch(self) -> AbstractContextManager[Iterator[Key]]:
        """The present keys, and then each change. It may start at the first `next`."""


class Python:
    def __init__(self, client: Client) -> None:
        self._client = client

    def put(self, key: str, value: str, lease: int) -> int:
        return self._client.put(key, value, lease=lease or None).revision

    def put_keeping_lease(self, key: str, value: str) -> int:
        return self._client.put(key, value, keep_lease=True).revision

    def delete(self, key: str) -> int:
        return self._client.delete(key).revision

    def transact(self, puts: Mapping[str, str], deleted: str) -> int:
        return self._client.transact(put=puts, delete=[deleted]).revision

    def grant(self) -> int:
        return self._client.grant_lease(LEASE_S).id

    def revoke(self, lease: int) -> int:
        return self._client.revoke_lease(lease)

    def get(self, key: str, revision: int | None) -> Key | None:
        item = self._client.get(key, revision=revision)
        return None if item is None else self._key(item)

    def read_all(self, revision: int | None) -> tuple[int, list[Key]]:
        items = self._client.list(PREFIX, revision=revision)
        return items.revision, list(map(self._key, items))

    def leases(self) -> dict[int, list[str]]:
        found = [self._client.lease_info(one, keys=True) for one in self._client.leases()]
        return {info.id: [key.decode() for key in info.keys] for info in found}

    @contextmanager
    def watch(self) -> Iterator[Iterator[Key]]:
        with self._client.watch(PREFIX) as watch:
            yield map(self._key, watch)

    @staticmethod
    def _key(item: Item | Change) -> Key:
        if item.value is None:
            return Key(item.key.decode(), item.revision)
        numbers = item.create_revision, item.version, item.lease
        return Key(item.key.decode(), item.revision, item.value.decode(), *numbers)


def _key_of_json(fields: Mapping[str, Any]) -> Key:
    if fields["value"] is None:
        return Key(fields["key"], fields["revision"])
    numbers = fields["create_revision"], fields["version"], int(fields["lease"] or "0", 16)
    return Key(fields["key"], fields["revision"], fields["value"], *numbers)


class Shell:
    def __init__(self, cluster: LocalCluster) -> None:
        self._options = [*cluster_options(cluster), "--json"]

    def _run(self, *words: object, revision: int | None = None) -> list[Any]:
        at = ("--revision", revision) if revision else ()
        done = commands.call("shell", *self._options, "--timeout", TIMEOUT_S, *words, *at)
        assert done.stdout or not done.returncode, done.stderr
        return [json.loads(line) for line in done.stdout.splitlines()]

    def put(self, key: str, value: str, lease: int) -> int:
        options = ("--lease", f"{lease:x}") if lease else ()
        return self._run("put", key, value, *options)[0]["revision"]

    def put_keeping_lease(self, key: str, value: str) -> int:
        return self._run("put", key, value, "--keep-lease")[0]["revision"]

    def delete(self, key: str) -> int:
        return self._run("del", key)[0]["revision"]

    def transact(self, puts: Mapping[str, str], deleted: str) -> int:
        writes = [f"write {key} {value}" for key, value in puts.items()]
        return self._run("submit", "transaction", *writes, f"delete {deleted}")[0]["revision"]

    def grant(self) -> int:
        return int(self._run("lease", "grant", LEASE_S)[0]["lease"], 16)

    def revoke(self, lease: int) -> int:
        return self._run("lease", "revoke", f"{lease:x}", "--yes")[0]["revision"]

    def get(self, key: str, revision: int | None) -> Key | None:
        (fields,) = self._run("get", key, revision=revision)
        return _key_of_json(fields) if fields["found"] else None

    def read_all(self, revision: int | None) -> tuple[int, list[Key]]:
        (fields,) = self._run("ls", PREFIX, revision=revision)
        return fields["revision"], list(map(_key_of_json, fields["items"]))

    def leases(self) -> dict[int, list[str]]:
        names = [fields["lease"] for fields in self._run("lease", "list")]
        return {int(name, 16): self._run("lease", "show", name)[0]["keys"] for name in names}

    @contextmanager
    def watch(self) -> Iterator[Iterator[Key]]:
        command = [sys.executable, "-m", "raftudp", *self._options, "watch", PREFIX]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
            try:
                yield (_key_of_json(json.loads(line)) for line in process.stdout)
            finally:
                process.kill()


class Gateway:
    def __init__(self, http: Http) -> None:
        self._http = http

    def put(self, key: str, value: str, lease: int) -> int:
        query = f"?lease={lease:x}" if lease else ""
        return self._http(f"PUT /v1/keys/{key}{query}", value)["revision"]

    def put_keeping_lease(self, key: str, value: str) -> int:
        return self._http(f"PUT /v1/keys/{key}?keep_lease", value)["revision"]

    def delete(self, key: str) -> int:
        return self._http(f"DELETE /v1/keys/{key}")["revision"]

    def transact(self, puts: Mapping[str, str], deleted: str) -> int:
        return self._http("POST /v1/transaction", {"put": puts, "delete": [deleted]})["revision"]

    def grant(self) -> int:
        return int(self._http(f"POST /v1/leases?ttl={LEASE_S}")["lease"], 16)

    def revoke(self, lease: int) -> int:
        return self._http(f"DELETE /v1/leases/{lease:x}")["revision"]

    def get(self, key: str, revision: int | None) -> Key | None:
        query = f"?revision={revision}" if revision else ""
        status, headers, body = self._http(f"GET /v1/keys/{key}{query}")
        if status == 404:
            return None
        assert status == 200, body
        names = "Revision", "Create-Revision", "Version"
        modified, *numbers = (int(headers[f"Raftudp-{name}"]) for name in names)
        lease = int(headers.get("Raftudp-Lease", "0"), 16)
        return Key(key, modified, body.decode(), *numbers, lease)

    def read_all(self, revision: int | None) -> tuple[int, list[Key]]:
        query = f"?prefix={PREFIX}&limit=3" + (f"&revision={revision}" if revision else "")
        pages = [self._http(f"GET /v1/keys{query}")]
        while pages[-1]["more"]:
            pages.append(self._http(f"GET /v1/keys{pages[-1]['next']}"))
        (named,) = {page["revision"] for page in pages}
        return named, [_key_of_json(item) for page in pages for item in page["items"]]

    def leases(self) -> dict[int, list[str]]:
        names = self._http("GET /v1/leases")["leases"]
        return {int(name, 16): self._http(f"GET /v1/leases/{name}?keys")["keys"] for name in names}

    @contextmanager
    def watch(self) -> Iterator[Iterator[Key]]:
        with self._http.watch(f"prefix={PREFIX}") as events:
            yield (_key_of_json(event.data) for event in events if event.name != "ready")


class Etcd:
    def __init__(self, call: Grpc) -> None:
        self._call = call

    def put(self, key: str, value: str, lease: int) -> int:
        return self._call("Put", **self._fields(key, value), lease=lease).header.revision

    def put_keeping_lease(self, key: str, value: str) -> int:
        return self._call("Put", **self._fields(key, value), ignore_lease=True).header.revision

    def delete(self, key: str) -> int:
        return self._call("DeleteRange", key=key.encode()).header.revision

    def transact(self, puts: Mapping[str, str], deleted: str) -> int:
        steps = [{"request_put": self._fields(*put)} for put in puts.items()]
        steps.append({"request_delete_range": {"key": deleted.encode()}})
        return self._call("Txn", success=steps).header.revision

    def grant(self) -> int:
        return self._call("LeaseGrant", TTL=LEASE_S).ID

    def revoke(self, lease: int) -> int:
        return self._call("LeaseRevoke", ID=lease).header.revision

    def get(self, key: str, revision: int | None) -> Key | None:
        found = self._call("Range", key=key.encode(), revision=revision).kvs
        return self._key(found[0]) if found else None

    def read_all(self, revision: int | None) -> tuple[int, list[Key]]:
        answer = self._call("Range", **RANGE, revision=revision)
        # etcd's header always has the current revision.
        return revision or answer.header.revision, list(map(self._key, answer.kvs))

    def leases(self) -> dict[int, list[str]]:
        listed = self._call("LeaseLeases").leases
        found = [self._call("LeaseTimeToLive", ID=one.ID, keys=True) for one in listed]
        return {one.ID: [key.decode() for key in one.keys] for one in found}

    @contextmanager
    def watch(self) -> Iterator[Iterator[Key]]:
        def keys() -> Iterator[Key]:
            yield from contents
            while True:
                yield from (self._key(event.kv) for event in stream.events(1))

        revision, contents = self.read_all(None)
        with self._call.stream("Watch") as stream:
            assert stream.ask(create_request={**RANGE, "start_revision": revision + 1}).created
            yield keys()

    @staticmethod
    def _fields(key: str, value: str) -> dict[str, bytes]:
        return {"key": key.encode(), "value": value.encode()}

    @staticmethod
    def _key(item: Proto) -> Key:
        if not item.version:
            return Key(item.key.decode(), item.mod_revision)
        numbers = item.create_revision, item.version, item.lease
        return Key(item.key.decode(), item.mod_revision, item.value.decode(), *numbers)
