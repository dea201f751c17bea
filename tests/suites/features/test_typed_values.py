"""Views, watches of one key, and `acquire`, with both clients and a real replica."""

import asyncio
import json
import shlex
import subprocess
import sys
from dataclasses import dataclass, replace
from datetime import date, timedelta
from enum import Enum
from typing import Any, Literal

import pytest
from pydantic import BaseModel, Field, SecretStr

from raftudp import (
    DELETE,
    AsyncClient,
    Client,
    ClientError,
    Deletion,
    InvalidRequest,
    InvalidValue,
    LeaseNotFound,
    LockHeld,
)
from tests.suites.features.both_clients import following
from tests.suites.features.tried import tries
from tests.suites.integration.replicas import (
    TIMEOUT_S,
    RealCluster,
    clean_environment,
    until_timeout,
)

pytestmark = pytest.mark.every_python


@dataclass
class User:
    name: str
    visits: int = 0


class Order(BaseModel, strict=True):
    due: date = Field(alias="dueDate")
    count: int = Field(default=1, gt=0)


class Renamed(BaseModel):
    count: int = Field(default=1, serialization_alias="n")


class Login(BaseModel):
    password: SecretStr


Level = Enum("Level", {"INFO": "info"})
ORDER = Order(dueDate=date(2030, 1, 2))


@pytest.mark.parametrize(
    ("kind", "value", "stored"),
    [
        (str, "é", "é".encode()),
        (bytes, b"\xff", b"\xff"),
        (Literal["info"], "info", b"info"),
        (Level, Level.INFO, b"info"),
        (int, 0, b"0"),
        (dict, {"a": [None]}, b'{"a":[null]}'),
        (User, User("Ada"), b'{"name":"Ada","visits":0}'),
        (Order, ORDER, b'{"dueDate":"2030-01-02","count":1}'),
        (list[Order], [ORDER], b'[{"dueDate":"2030-01-02","count":1}]'),
        (Renamed, Renamed(count=2), b'{"count":2}'),
    ],
)
def test_values_are_text_or_json(other: Client, kind: Any, value: Any, stored: bytes) -> None:
    view = other.view("v/", kind)
    view.put("a", value)
    assert (other.get("v/a").value, view.get("a", "absent")) == (stored, value)


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (str, 1),
        (bytes, 1),
        (float, float("nan")),
        (dict, {"a": print}),
        (User, User(5)),
        (User, {"name": "Ada", "vists": 1}),
        (Renamed, User("Ada")),
        (Order, ORDER.model_copy(update={"count": 0})),
        (Login, Login(password="secret")),
    ],
)
def test_a_value_that_cannot_be_read_is_not_written(other: Client, kind: Any, value: Any) -> None:
    with pytest.raises(InvalidValue, match="'v/a'"):
        other.view("v/", kind).put("a", value)
    assert not other.list()


@pytest.mark.parametrize("kind", [Client, User("Ada"), "User", 5])
def test_a_wrong_type_is_refused_at_once(other: Client, kind: Any) -> None:
    with pytest.raises(InvalidRequest, match="Use a dataclass"):
        other.view("v/", kind)


def test_an_error_shows_how_to_type_json(other: Client) -> None:
    other.put("v/a", "True")
    with pytest.raises(InvalidValue, match="such as true"):
        other.view("v/", bool).get("a")


@pytest.mark.parametrize(
    ("kind", "text", "value"),
    [(date, "2026-12-31", date(2026, 12, 31)), (str | None, "text", "text")],
)
def test_the_advice_works_in_our_shell_and_in_sh(
    real: RealCluster, other: Client, kind: Any, text: str, value: object
) -> None:
    view = other.view("v/", kind)
    other.put("v/a", text)
    with pytest.raises(InvalidValue) as raised:
        view.get("a")
    word = str(raised.value).partition("In a shell, type ")[2]
    options = ["--servers", real.servers, "--key-file", str(real.key_file)]
    shell = shlex.join([sys.executable, "-m", "raftudp", "shell", *options])
    subprocess.run(
        ["sh", "-c", f"{shell} && {shell} put v/sh {word}"],
        input=f"put v/a {word}\n",
        text=True,
        env=clean_environment(),
        check=True,
    )
    assert view.items() == [("a", value), ("sh", value)]


def test_a_queue_refuses_a_job_that_would_change(client: Any, other: Client, done: Any) -> None:
    with pytest.raises(InvalidValue, match=r"\$\.name"):
        done(client.queue("q/", User).put(User(b"Ada")))
    assert not other.list()


@tries("DELETE", "Deletion")
def test_only_delete_deletes(client: Any, other: Client, done: Any) -> None:
    assert isinstance(DELETE, Deletion)
    for keys in (client, client.view("", int)):
        other.put("a", "1")
        with pytest.raises(InvalidValue, match=r"'a'.*raftudp\.DELETE"):
            done(keys.update("a", lambda _: None))
        assert other.get("a").value == b"1"

        assert done(keys.update("a", lambda _: DELETE)) is None and not other.list()
        assert done(keys.update("a", lambda _: None)) is None and not other.list()


def test_update_keeps_unknown_fields(client: Any, other: Client, done: Any) -> None:
    other.put("users/ada", '{"name": "Ada", "blocked": true}')
    users = client.view("users/", User)
    assert done(users.update("ada", lambda user: replace(user, visits=1))) == User("Ada", 1)
    assert json.loads(other.get("users/ada").value) == {"name": "Ada", "visits": 1, "blocked": True}


@tries(TypedView="encode")
def test_an_encoded_value_is_what_put_stores(client: Any, other: Client, done: Any) -> None:
    for kind, value in ((User, User("Ada")), (Order, ORDER), (Level, Level.INFO), (bytes, b"\xff")):
        view = client.view("v/", kind)
        done(view.put("put", value))
        assert done(client.transact(put={"v/encoded": view.encode(value)}))

        assert other.get("v/encoded").value == other.get("v/put").value
        assert done(view.get("encoded")) == value


def test_present_and_finish_take_encoded_values(other: Client) -> None:
    users = other.view("users/", User)
    jobs = other.queue("jobs/", str, attempts=1)
    jobs.put("Bob")

    jobs.work(
        lambda job: job.finish(put={"users/bob": users.encode(User(job.value))}), until_empty=True
    )
    with other.present("users/ada", users.encode(User("Ada")), ttl=600):
        assert users.items() == [("ada", User("Ada")), ("bob", User("Bob"))]


@pytest.mark.parametrize(
    ("kind", "value", "problem"),
    [
        (User, User(b"Ada"), r"\$\.name"),
        (Login, Login(password="secret"), "password"),
        (Literal["on", "off"], "dark", "dark"),
    ],
)
def test_encode_has_the_checks_of_put(client: Any, kind: Any, value: Any, problem: str) -> None:
    with pytest.raises(InvalidValue, match=f"prefix 'v/' does not fit .*{problem}"):
        client.view("v/", kind).encode(value)


@tries(TypedView="decode")
def test_decode_returns_what_get_does(client: Any, other: Client, done: Any) -> None:
    for kind, value in ((User, User("Ada")), (Order, ORDER), (Level, Level.INFO), (bytes, b"\xff")):
        view = client.view("v/", kind)
        done(view.put("a", value))

        assert view.decode(other.get("v/a").value) == value


def test_a_decoded_item_is_replaced_at_its_revision(client: Any, other: Client, done: Any) -> None:
    """The stored bytes are not those of `encode`, and the unknown field is dropped."""
    other.put("users/ada", '{"name": "Ada", "blocked": true}')
    users = client.view("users/", User)
    item = done(client.get("users/ada"))
    user = users.decode(item.value)
    put = {item.key: users.encode(replace(user, visits=1))}

    assert not done(client.transact(expect={item.key: users.encode(user)}, put=put))
    assert done(client.transact(expect={item.key: item.revision}, put=put))
    assert other.get("users/ada").value == b'{"name":"Ada","visits":1}'


@pytest.mark.parametrize(
    ("kind", "data", "problem"),
    [(User, b'{"name": 5}', r"\$\.name"), (User, b"Ada", "Write JSON"), (str, b"\xff", "utf-8")],
)
def test_decode_has_the_checks_of_get(client: Any, kind: Any, data: bytes, problem: str) -> None:
    with pytest.raises(InvalidValue, match=f"prefix 'v/' does not fit .*{problem}") as raised:
        client.view("v/", kind).decode(data)

    assert raised.value.key == b"v/"


def test_decode_takes_only_bytes(other: Client) -> None:
    """Also in a view of bytes, which would return any argument as it is."""
    other.put("v/a", "1")
    view = other.view("v/", bytes)

    for wrong, name in ((other.get("v/a"), "Item"), (None, "NoneType"), ("a", "str")):
        with pytest.raises(InvalidRequest, match=f"`item.value`, not {name}"):
            view.decode(wrong)


@tries(TypedView="renew")
def test_a_view_renews_a_key_by_its_name(client: Any, other: Client, done: Any) -> None:
    users = client.view("users/", User)
    done(users.put("ada", User("Ada"), ttl=600))
    done(users.put("bob", User("Bob")))
    before = other.list()

    assert done(users.renew("ada", ttl=timedelta(days=1)))
    assert not done(users.renew("absent", ttl=600))
    with pytest.raises(InvalidRequest, match="users/bob"):
        done(users.renew("bob", ttl=600))

    assert other.lifetime("users/ada") > 80_000
    assert other.lifetime("users/bob") is None
    assert other.list() == before


def test_a_put_of_a_view_can_keep_the_expiry(client: Any, other: Client, done: Any) -> None:
    users = client.view("users/", User)
    done(users.put("ada", User("Ada"), ttl=600))

    done(users.put("ada", User("Ada", visits=1), keep_lease=True))

    assert done(users.get("ada")) == User("Ada", visits=1)
    assert other.lifetime("users/ada") is not None


def test_a_view_has_short_keys(client: Any, other: Client, done: Any) -> None:
    users = client.view("users/", User)
    assert (done(users.get("ada")), done(users.get("ada", 7))) == (None, 7)
    done(users.put("ada", User("Ada"), ttl=600))
    visited = done(users.update("ada", lambda user: replace(user, visits=1), keep_lease=True))
    assert done(users.items()) == [("ada", visited)] == [("ada", User("Ada", 1))]
    assert other.lifetime("users/ada")
    other.put("users/ada", "{}")
    for call in (lambda: users.get("ada"), lambda: users.update("ada", print), users.items):
        with pytest.raises(InvalidValue, match=r"'users/ada'.*User.*`name`") as raised:
            done(call())
        assert raised.value.key == b"users/ada"
    assert done(users.delete("ada")) and not other.list()


def test_a_watch_of_one_key_continues_after_a_bad_value(
    client: Any, other: Client, done: Any
) -> None:
    other.transact(put={"n/a": "1", "n/ab": "2"})
    watch = client.view("n/", int).watch("a")
    assert done(following(watch))[:2] == ("a", 1)
    position = watch.position
    other.transact(put={"n/a": "many", "n/ab": "3"})
    other.delete_prefix("n/")
    done(asyncio.sleep(1.2))  # the session reads ahead
    with pytest.raises(InvalidValue):
        done(following(watch))
    deleted = done(following(watch))
    assert (deleted.key, deleted.value, deleted.more) == ("a", None, False)
    resumed = client.watch("n/a", exact=True, after=position)
    assert [done(following(resumed)).value for _ in "12"] == [b"many", None]


def test_a_mirror_keeps_the_last_good_value(
    client: Any, other: Client, done: Any, caplog: pytest.LogCaptureFixture
) -> None:
    other.transact(put={"n/a": "1", "n/never": "x", "n/gone": "0"})
    seen: list[dict[str, int]] = []
    mirror = done(client.view("n/", int).mirror(on_change=seen.append))
    assert seen == [{"a": 1, "gone": 0}] and mirror.get("never", 5) == 5
    other.put("n/a", "2")
    other.transact(put={"n/a": "many", "n/never": "3"}, delete=["n/gone"])
    assert any(done(asyncio.sleep(0.01)) or "never" in mirror for _ in until_timeout())
    assert mirror == {"a": 2, "never": 3} and list(mirror.errors) == ["a"]
    assert "'n/a'" in caplog.text
    done(mirror.close())


def test_mirrors_explain_a_key_of_the_wrong_form(
    other: Client, caplog: pytest.LogCaptureFixture
) -> None:
    other.put("n/a", "1")
    with other.mirror("n/") as plain, other.view("n/", int).mirror() as typed:
        assert plain.get("n/b") is typed.get("b") is None and not caplog.messages
        assert plain.get("a") is plain.get("a") is typed.get("n/a") is None
    full, short = caplog.messages
    assert "Use b'n/a'" in full and "Use 'a'" in short


def test_a_mirror_for_asyncio_must_be_started(real: RealCluster, done: Any) -> None:
    client = AsyncClient(real.servers, key_file=real.key_file)
    with pytest.raises(ClientError, match="async with"):
        client.view("n/", int).mirror().get("a", 1)
    done(client.close())


def test_a_subclass_keeps_its_names_and_its_encryption(real: RealCluster, other: Client) -> None:
    class Own(Client):
        def put(self, key: bytes, value: bytes, timeout: float) -> Any:
            return super().put(key, value.upper(), timeout=timeout)

    with Own(real.servers, key_file=real.key_file, timeout=TIMEOUT_S) as own:
        own.view = own.queue = own.count = own.increment = None
        Client.view(own, "v/", str).put("a", "b")
        queue = Client.queue(own, "q/", int)
        queue.put(1)
        queue.work(print, until_empty=True)
        assert queue.counts() == (0, 0, 0) and other.get("v/a").value == b"B"


def test_count_agrees_with_list(client: Any, other: Client, done: Any) -> None:
    other.transact(put=dict.fromkeys(["a", "a/1", "a/2", "rb", b"\xff\xff"], ""))
    with other.lock("a", ttl=600):
        for prefix in ("", "a/", "b", "r", "raftudp/lock/", "raftudp/lock/b", b"\xff"):
            assert done(client.count(prefix)) == len(other.list(prefix))


def test_a_transaction_gives_its_keys_a_lease(client: Any, other: Client, done: Any) -> None:
    revision = other.put("old", "1").revision
    with other.lease(600) as lease, other.lock("a", ttl=600) as held:
        assert not done(client.transact({"old": "2"}, {"a": "1"}, lease=lease))
        made = done(client.transact({"old": revision, "a": None}, {"a": "1"}, ["old"], lease=lease))
        assert other.get("a").revision == made.revision
        with pytest.raises(InvalidRequest, match="lock"):
            done(client.transact(held.condition, {"b": "1"}, lease=lease))
        with pytest.raises(InvalidRequest, match="only once"):
            done(client.transact(put={"b": "1"}, delete=["b"], lease=lease))
    with pytest.raises(LeaseNotFound):
        done(client.transact(put={"a": "1"}, lease=lease))
    assert not other.list()


def test_a_lock_has_acquire_and_release(client: Any, other: Client, done: Any) -> None:
    lock = client.lock("a", wait=False, ttl=600)
    with other.lock("a", ttl=600):
        assert done(lock.acquire(False)) is done(lock.acquire(timeout=1)) is False
        with pytest.raises(LockHeld):  # its caller does not look at the result
            done(lock.acquire())
    assert done(lock.acquire(timeout=-1)) is True
    assert done(lock.acquire(blocking=False)) is False
    assert lock.held.token == other.holder("a").token
    done(lock.release())
    assert other.holder("a") is None
    for call in (lock.release, lambda: lock.held, lambda: lock.acquire(False, 1)):
        with pytest.raises(ClientError):
            done(call())


FORKING = """
import os, sys
from tests.suites.features.tried import tries
from raftudp import Client, JobLost

client = Client(sys.argv[1], key_file=sys.argv[2], timeout=60)
numbers, queue = client.view("n/", int), client.queue("q/", int, attempts=1, ttl=600)
numbers.put("a", 1)
mirror = numbers.mirror()

def run(job):
    if child := os.fork():
        assert os.waitpid(child, 0)[1] == 0 and job.finish()
        return
    numbers.put("b", 2)
    client.put("n/a", "many")
    print(mirror.copy())
    try:
        job.finish()
    except JobLost as error:
        print("parent" in str(error))
    other.put(7)
    other.work(lambda job: print(job.value), until_empty=True)
    sys.exit()

other = client.queue("other/", int)
queue.put(1)
queue.work(run, until_empty=True)
print(*queue.counts(), "asyncio" in sys.modules)
"""


def test_a_forked_child_has_everything_but_the_job(real: RealCluster, other: Client) -> None:
    command = [sys.executable, "-u", "-c", FORKING, real.servers, str(real.key_file)]
    lines = subprocess.check_output(command, text=True, timeout=100).splitlines()
    assert lines == ["{'a': 1, 'b': 2}", "True", "7", "0 0 0 False"]
