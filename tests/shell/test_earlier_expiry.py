"""`export`, `revert` and `ls --details` know whether a value had a lease or a time to live."""

import json
from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager, nullcontext
from unittest import mock

import pytest

from raftudp import Client
from raftudp.client import calls, many_keys
from raftudp.core.store.keys.change_log import ChangesMissing
from raftudp.core.store.keys.history import ChangeHistory
from raftudp.limits import SINGLY_DELETED_KEYS_MAXIMUM
from raftudp_shell.printing.command_results import ExitStatus
from raftudp_shell.running.commands import history
from tests.shell.running import Captured, printed, printed_json, run

type Write = Callable[[Client], object]
EXPIRING_WRITES: dict[str, Write] = {
    "ttl": lambda client: client.put("a", "1", ttl=600),
    "lease": lambda client: client.put("a", "1", lease=client.grant_lease(600)),
    "counter": lambda client: client.increment("a", ttl=600),
    "transaction": lambda client: client.transact(put={"a": "1"}, ttl=600),
}
LATER_WRITES: dict[str, Write] = {
    "delete": lambda client: client.delete("a"),
    "delete_prefix": lambda client: client.delete_prefix("a"),
    "put": lambda client: client.put("a", "2"),
}


def without_history() -> AbstractContextManager[object]:
    """Within this block, the leader has just dropped the changes that have the answer."""
    return mock.patch.object(ChangeHistory, "had_ttl", side_effect=ChangesMissing(0))


def exported(capsys: Captured, client: Client, options: str) -> tuple[dict[str, bool], str]:
    """Whether each exported key is marked as expiring, and the warnings."""
    assert run(client, f"export {options}") is ExitStatus.DONE
    out, errors = capsys.readouterr()
    entries = map(json.loads, out.splitlines())
    warnings = "".join(line for line in errors.splitlines() if line.startswith("Warning"))
    return {entry["key"]: entry.get("expires", False) for entry in entries}, warnings


@pytest.mark.parametrize("later", LATER_WRITES)
@pytest.mark.parametrize("earlier", EXPIRING_WRITES)
def test_an_expiring_value_does_not_come_back_for_ever(
    client: Client, capsys: Captured, earlier: str, later: str
) -> None:
    EXPIRING_WRITES[earlier](client)
    revision = client.get("a").revision
    LATER_WRITES[later](client)
    present = client.get("a")

    assert exported(capsys, client, f"--revision {revision}") == ({"a": True}, "")
    assert exported(capsys, client, f"--revision {revision} --skip-expiring") == ({}, "")

    for option in ("", "--keep-lease"):
        assert run(client, f"revert a {revision} {option}") is ExitStatus.FAILED
        assert "Add --ttl TIME" in capsys.readouterr().err
    assert client.get("a") == present


@pytest.mark.parametrize("later_ttl", [None, 600])
def test_a_permanent_value_comes_back_without_a_word(
    client: Client, capsys: Captured, later_ttl: int | None
) -> None:
    client.put("a", "0", ttl=600)
    revision = client.put("a", "1").revision
    client.put("a", "2", ttl=later_ttl)
    assert exported(capsys, client, f"--revision {revision} --skip-expiring") == ({"a": False}, "")

    client.delete("a")
    assert run(client, f"revert a {revision}") is ExitStatus.DONE
    assert capsys.readouterr().err == ""
    assert client.get("a").value == b"1"


def test_a_large_deleted_prefix_keeps_its_marks(client: Client, capsys: Captured) -> None:
    """The revision is the one that the guide names: one below that of the deletion."""
    permanent = [f"app/{number:05}" for number in range(SINGLY_DELETED_KEYS_MAXIMUM)]
    client.transact(put=dict.fromkeys(permanent, ""))
    client.put("app/reset-code", "1", ttl=600)
    client.delete_prefix("app/")
    (changes,) = printed_json(capsys, client, "history app/reset-code")
    revision = changes["items"][-1]["revision"] - 1

    marks, errors = exported(capsys, client, f"app/ --revision {revision} --skip-expiring")

    assert (list(marks), errors) == (permanent, "")


@pytest.mark.parametrize("later", LATER_WRITES)
@pytest.mark.parametrize(("option", "expires"), [("--ttl 1h", True), ("--permanent", False)])
def test_revert_follows_its_option(client: Client, later: str, option: str, expires: bool) -> None:
    revision = client.put("a", "1", ttl=600).revision
    LATER_WRITES[later](client)

    assert run(client, f"revert a {revision} {option}") is ExitStatus.DONE

    assert client.get("a").value == b"1"
    assert ((client.lifetime("a") or 0) >= 3_600) == expires


@pytest.mark.parametrize("options", ["--ttl soon", "--ttl ''", "--ttl 0", "--ttl 9 --permanent"])
def test_revert_with_a_wrong_time_changes_nothing(
    client: Client, capsys: Captured, options: str
) -> None:
    revision = client.put("a", "1").revision
    client.put("a", "2")

    assert run(client, f"revert a {revision} {options}") is not ExitStatus.DONE

    assert "ttl" in capsys.readouterr().err
    assert client.get("a").value == b"2"


@pytest.mark.parametrize("is_known", [True, False])
def test_keys_that_are_deleted_during_an_export(
    client: Client, capsys: Captured, is_known: bool
) -> None:
    """If the leader can't tell, they count as expiring."""
    client.transact(put={"a": "1", "c": "1"})
    client.put("b", "1", ttl=600)
    keys_with_ttl = many_keys.keys_with_ttl

    def ask_too_late(client: Client, keys: Iterable[bytes]) -> set[bytes]:
        client.transact(delete=["b", "c"])
        return keys_with_ttl(client, keys)

    with (
        mock.patch.object(many_keys, "keys_with_ttl", ask_too_late),
        nullcontext() if is_known else without_history(),
    ):
        marks, errors = exported(capsys, client, "")

    assert marks == {"a": False, "b": True, "c": not is_known}
    assert ("'b', 'c': the key was deleted during the export" in errors) != is_known


def test_each_command_says_if_the_leader_cannot_tell(client: Client, capsys: Captured) -> None:
    revision = client.put("a", "1", ttl=600).revision
    client.delete("a")

    with without_history():
        marks, errors = exported(capsys, client, f"--revision {revision} --skip-expiring")
        assert marks == {"a": False} and "can't tell" in errors

        assert printed(capsys, client, f"ls --details --revision {revision}").endswith("unknown\n")

        line = f"get a --details --revision {revision}"
        assert printed(capsys, client, line).endswith("(time to live unknown)\n")
        assert printed_json(capsys, client, line)[0]["expires"] is None

        assert run(client, f"revert a {revision}") is ExitStatus.DONE
        assert "can't tell" in capsys.readouterr().err


def test_details_show_which_keys_expire(client: Client, capsys: Captured) -> None:
    client.put("a", "1", ttl=600)
    client.put("b", "1", lease=client.grant_lease(600))
    revision = client.put("c", "1").revision
    client.put("a", "2")
    client.put("c", "2", ttl=600)

    for option, expected in ("", "no yes yes"), (f"--revision {revision}", "yes yes no"):
        _, *table = printed(capsys, client, f"ls --details {option}").splitlines()
        assert [line.split()[-1] for line in table] == ["EXPIRES", *expected.split()]

    (listed,) = printed_json(capsys, client, "ls --details")
    assert [item["expires"] for item in listed["items"]] == [False, True, True]


def test_a_plain_list_asks_for_no_times(client: Client, capsys: Captured) -> None:
    client.put("a", "1", ttl=600)

    with mock.patch.object(calls, "lifetime") as lifetime:
        (listed,) = printed_json(capsys, client, "ls")

    assert "expires" not in listed["items"][0]
    lifetime.assert_not_called()


@pytest.mark.parametrize("option", ["--ttl 1h", "--permanent", "--keep-lease"])
def test_revert_spares_a_change_that_it_has_not_seen(
    client: Client, capsys: Captured, option: str
) -> None:
    revision = client.put("a", "1").revision
    client.put("a", "2", ttl=600)
    read = history._read

    def read_and_change(client: Client, key: bytes) -> history.KeyHistory:
        seen = read(client, key)
        client.put(key, "3", ttl=600)
        return seen

    with mock.patch.object(history, "_read", read_and_change):
        assert run(client, f"revert a {revision} {option}") is ExitStatus.FAILED

    assert "another client has just changed a" in capsys.readouterr().err
    assert client.get("a").value == b"3"


@pytest.mark.parametrize(
    ("step", "expected"), [(1, [1, 65, 129, 193, 256, 256, 100]), (500, [1, 65, 64])]
)
def test_more_keys_are_asked_for_together_if_many_expire(
    client: Client, step: int, expected: list[int]
) -> None:
    """Each `step`-th key expires. `expected` has the number of questions in each round trip."""
    keys = [b"%03d" % number for number in range(1_000)]
    client.transact(put=dict.fromkeys(keys, ""))
    expiring = keys[::step]
    client.transact(put=dict.fromkeys(expiring, ""), ttl=dict.fromkeys(expiring, 600))

    with mock.patch.object(many_keys, "run_blocking", wraps=many_keys.run_blocking) as ask:
        assert many_keys.keys_with_ttl(client, keys) == set(keys[::step])

    assert [len(call.args[1]) for call in ask.call_args_list] == expected
