"""`revert --prefix`, and the undo that `del --prefix`, `import` and a revert print."""

import json
import signal
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack
from pathlib import Path
from queue import Empty
from random import Random
from typing import Any
from unittest import mock

import pytest

from raftudp import Client, OutcomeUnknown
from raftudp.client import calls, many_keys
from raftudp.client.client_base import state_of
from raftudp.client.requests import ConditionalChange
from raftudp.client.results import Listing
from raftudp.core.store.keys.change_log import ChangesMissing
from raftudp.core.store.keys.history import ChangeHistory
from raftudp.limits import KIB, MIB, SINGLY_DELETED_KEYS_MAXIMUM
from raftudp_shell.printing.command_results import ExitStatus
from tests.in_memory_blocking_client import connect, stop
from tests.in_memory_cluster import InMemoryCluster
from tests.shell.running import Captured, printed, printed_json, run

APP = {"app/a": "1", "app/b": "2", "app/c": "3"}


@pytest.fixture
def cluster() -> InMemoryCluster:
    return InMemoryCluster(1).create_cluster()


@pytest.fixture
def client(cluster: InMemoryCluster) -> Iterator[Client]:
    with connect(cluster) as client:
        client.transact(put=APP)
        yield client


def contents(client: Client) -> dict[str, str]:
    return {item.key.decode(): item.value.decode() for item in client.list()}


def undo_in(errors: str) -> str:
    (command,) = [line for line in errors.splitlines() if line.startswith("revert ")]
    return command


def undo_of(capsys: Captured, client: Client, line: str) -> str:
    """Run a command, and return the undo that it prints."""
    capsys.readouterr()
    assert run(client, f"{line} --yes") is ExitStatus.DONE
    return undo_in(capsys.readouterr().err)


def import_of(folder: Path, values: dict[str, str]) -> str:
    file = folder / "keys.json"
    file.write_text(json.dumps(values))
    return f"import '{file}'"


def after_changes(count: int, action: Callable[[], object]) -> AbstractContextManager[object]:
    """Within this block, `action` runs when so many changes of a command have been sent."""
    change_all = many_keys.change_all

    def disturbed(changes: Iterator[ConditionalChange]) -> Iterator[ConditionalChange]:
        for number, change in enumerate(changes):
            if number == count:
                action()
            yield change

    def change(client: Client, changes: Iterator[ConditionalChange], **options: Any) -> object:
        return change_all(client, disturbed(changes), **options)

    return mock.patch.object(many_keys, "change_all", change)


def answering_after(action: Callable[[], object]) -> Callable[[str], str]:
    """A user who confirms when `action` has happened."""

    def ask(_question: str) -> str:
        action()
        return "yes"

    return ask


def test_the_keys_below_the_prefix_become_what_they_were(client: Client, capsys: Captured) -> None:
    revision = client.get("app/a").revision
    client.transact(put={"app/a": "9", "app/b": "2", "app/new": "9", "b": "9"}, delete=["app/c"])

    (fields,) = printed_json(capsys, client, f"revert --prefix app/ {revision} --yes")

    assert contents(client) == APP | {"b": "9"}
    assert (fields["reverted"], fields["left"]) == (3, 0)
    assert printed(capsys, client, f"revert --prefix app/ {revision}") == "nothing to revert\n"


def test_the_undo_of_a_deletion_keeps_all_later_changes(client: Client, capsys: Captured) -> None:
    undo = undo_of(capsys, client, "del --prefix app/")
    client.transact(put={"app/a": "later", "app/b": "later", "app/order": "later"})
    client.delete("app/b")

    assert run(client, f"{undo} --yes") is ExitStatus.DONE

    assert contents(client) == {"app/a": "later", "app/c": "3", "app/order": "later"}
    assert "changed later: 2 keys" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("keys", "prefix"), [(["app/a", "app/z"], "app/"), (["app/a", "z"], "''"), (["éé", "éè"], "é")]
)
def test_an_import_and_its_undo_can_be_undone(
    client: Client, capsys: Captured, tmp_path: Path, keys: list[str], prefix: str
) -> None:
    wrong = dict.fromkeys(keys, "wrong")
    undo = undo_of(capsys, client, import_of(tmp_path, wrong))
    assert undo.startswith(f"revert --prefix {prefix} ")

    redo = undo_of(capsys, client, undo)
    assert contents(client) == APP

    undo_of(capsys, client, redo)
    assert contents(client) == APP | wrong


def test_the_json_has_the_arguments_of_the_undo(client: Client, capsys: Captured) -> None:
    (fields,) = printed_json(capsys, client, "del --prefix app/")

    printed(
        capsys,
        client,
        "revert --prefix {prefix} {revision} --until {until} --yes".format(**fields["undo"]),
    )

    assert contents(client) == APP


def test_nothing_is_changed_without_a_confirmation(client: Client, capsys: Captured) -> None:
    undo = undo_of(capsys, client, "del --prefix app/")

    assert run(client, undo) is ExitStatus.WRONG_USAGE
    assert run(client, undo, ask=lambda _: "no") is ExitStatus.FAILED
    assert run(client, f"{undo} --dry-run --yes") is ExitStatus.DONE

    errors = capsys.readouterr().err
    assert "add 3 keys" in errors and "not atomic" in errors
    assert contents(client) == {}


def test_a_dry_run_lists_each_key(client: Client, capsys: Captured) -> None:
    revision = client.put("app/timed", "1", ttl=600).revision
    client.put("app/leased", "1", lease=client.grant_lease(600))
    client.put("raftudp/lock/a", "1")
    wrong = dict.fromkeys(["app/a", "app/c", "app/d", "app/timed"], "9")
    until = client.transact(put=wrong, delete=["app/b"]).revision
    client.put("app/c", "later")

    line = f"revert --prefix '' {revision} --until {until} --dry-run"
    (fields,) = printed_json(capsys, client, line)

    assert {item["key"]: item["state"] for item in fields["items"]} == {
        "app/a": "changed",
        "app/b": "new",
        "app/c": "later",
        "app/d": "deleted",
        "app/leased": "leased",
        "app/timed": "expiring",
        "raftudp/lock/a": "protected",
    }
    assert (fields["reverted"], fields["left"], fields["outcome"]) == (3, 4, "not done")


@pytest.mark.parametrize("mistake", ["deletion", "import"])
@pytest.mark.parametrize(
    ("option", "expires"), [("--ttl 1h", True), ("--permanent", False), ("--skip-expiring", None)]
)
def test_keys_that_had_an_expiry_need_an_option(
    client: Client,
    capsys: Captured,
    tmp_path: Path,
    mistake: str,
    option: str,
    expires: bool | None,
) -> None:
    expiring = {"app/b-leased": "1", "app/b-timed": "1"}
    client.put("app/b-leased", "1", lease=client.grant_lease(600))
    client.put("app/b-timed", "1", ttl=600)
    line = "del --prefix app/"
    if mistake == "import":  # the values of the expiring keys stay
        line = import_of(tmp_path, dict.fromkeys(APP, "9") | expiring) + " --permanent"
    undo = undo_of(capsys, client, line)
    wrong = contents(client)

    assert run(client, f"{undo} --yes") is ExitStatus.FAILED
    assert option.split(maxsplit=1)[0] in capsys.readouterr().err
    assert contents(client) == wrong

    assert run(client, f"{undo} {option} --yes") is ExitStatus.DONE
    assert contents(client) == (wrong | APP if expires is None else APP | expiring)
    with_expiry = {key for key in contents(client) if client.lifetime(key) is not None}
    assert with_expiry == (set(expiring) if expires else set())


def test_a_key_that_was_permanent_loses_a_later_expiry(client: Client) -> None:
    line = f"revert --prefix app/ {client.get('app/a').revision} --yes"
    client.put("app/a", "1", ttl=600)
    client.put("app/session", "1", ttl=600)

    assert run(client, f"{line} --skip-expiring") is ExitStatus.DONE
    assert client.lifetime("app/a") and client.lifetime("app/session")

    assert run(client, f"{line} --ttl 1h") is ExitStatus.DONE
    assert (contents(client), client.lifetime("app/a")) == (APP, None)


def test_locks_tokens_and_leased_keys_stay(client: Client, capsys: Captured) -> None:
    revision = client.get("app/a").revision
    client.put("app/a", "9", lease=client.grant_lease(600))
    client.transact(put={"raftudp/lock/a": "1", "raftudp/system/tokens/a": "1"})
    before = contents(client)

    assert run(client, f"revert --prefix '' {revision} --yes") is ExitStatus.DONE

    errors = capsys.readouterr().err
    assert "running program: 1 key" in errors and "keys of raftudp: 2 keys" in errors
    assert contents(client) == before


def test_a_queue_needs_until_and_gets_no_claims_back(client: Client, capsys: Captured) -> None:
    jobs = {"jobs/waiting/2": "job", "jobs/running/1": "job"}
    client.transact(put=jobs)
    lease = client.grant_lease(600)
    client.put("jobs/claims/1", "host:7 fb7cf6d6263385f9", lease=lease)
    client.put("jobs/claims/3", "host:7 fb7cf6d6263385f9 unfit", lease=lease)
    client.put("jobs/claims/4", "delay", ttl=600)
    client.put("jobs/idle/39f0e276b4c42859", "host:7", lease=lease)
    undo = undo_of(capsys, client, "del --prefix jobs/")

    assert run(client, undo.partition("--until")[0] + "--yes") is ExitStatus.FAILED
    assert "finished jobs would run again" in capsys.readouterr().err

    assert run(client, f"{undo} --yes") is ExitStatus.DONE
    assert contents(client) == APP | jobs


def test_keys_whose_names_only_resemble_those_of_workers_come_back(
    client: Client, capsys: Captured
) -> None:
    fleet = {"fleet/idle/agent-7": "since noon", "fleet/claims/printer": "agent-7"}
    for key, value in fleet.items():
        client.put(key, value, ttl=600)
    undo = undo_of(capsys, client, "del --prefix fleet/")

    assert run(client, f"{undo} --ttl 1h --yes") is ExitStatus.DONE

    assert contents(client) == APP | fleet


@pytest.mark.parametrize("has_until", [False, True])
def test_a_write_after_the_preview_stays_even_with_the_same_value(
    client: Client, has_until: bool
) -> None:
    revision = client.get("app/a").revision
    until = client.transact(put={"app/a": "9", "app/b": "9", "app/d": "9"}, delete=["app/c"])
    line = f"revert --prefix app/ {revision} --yes"
    if has_until:
        line += f" --until {until.revision}"
    written = dict.fromkeys(["app/a", "app/c", "app/d"], "9")

    with after_changes(0, lambda: client.transact(put=written)):
        status = run(client, line)

    assert status is (ExitStatus.DONE if has_until else ExitStatus.UNKNOWN)
    assert contents(client) == APP | written


def test_a_key_that_is_written_and_deleted_during_the_question_stays_deleted(
    client: Client, capsys: Captured
) -> None:
    undo = undo_of(capsys, client, "del --prefix app/")
    ask = answering_after(lambda: (client.put("app/a", "9"), client.delete("app/a")))

    assert printed(capsys, client, undo, ask=ask) == "done: 2 keys reverted\n"

    assert contents(client) == {"app/b": "2", "app/c": "3"}


@pytest.mark.parametrize("error", [KeyboardInterrupt(), OutcomeUnknown("unknown", "")])
def test_an_interrupted_import_prints_its_undo_and_an_interrupted_undo_continues(
    client: Client, capsys: Captured, tmp_path: Path, error: BaseException
) -> None:
    wrong = {f"app/{name}": "9" for name in "abcdefgh"}
    interrupt = mock.Mock(side_effect=error)

    with after_changes(5, interrupt):
        assert run(client, f"{import_of(tmp_path, wrong)} --yes") is ExitStatus.UNKNOWN
    undo = undo_in(capsys.readouterr().err)

    with after_changes(3, interrupt):
        assert run(client, f"{undo} --yes") is ExitStatus.UNKNOWN
    assert undo_in(capsys.readouterr().err) != undo

    (fields,) = printed_json(capsys, client, f"{undo} --yes")
    assert (fields["reverted"], fields["left"]) == (2, 0)
    assert contents(client) == APP


def test_interrupted_changes_wait_for_those_in_flight(client: Client) -> None:
    outcome = mock.Mock()

    def changes() -> Iterator[ConditionalChange]:
        yield ConditionalChange(b"app/a", b"1", b"9")
        raise KeyboardInterrupt

    with (
        mock.patch.object(type(state_of(client)), "begin", return_value=outcome),
        pytest.raises(KeyboardInterrupt),
    ):
        list(many_keys.change_all(client, changes(), timeout=1))

    outcome.get.assert_called_once()


def test_deletions_come_first_to_make_room(client: Client) -> None:
    revision = client.get("app/a").revision
    client.transact(put={"app/z": "9"}, delete=["app/a"])

    assert run(client, f"revert --prefix app/ {revision} --yes") is ExitStatus.DONE

    assert not client.read_page("app/z", revision=client.get("app/a").revision).items


def test_further_interruptions_do_not_cut_the_undo_short(
    client: Client, capsys: Captured, tmp_path: Path
) -> None:
    wrong = {f"app/{name}": "9" for name in "abcdefgh"}
    read_page = client.read_page

    def press_control_c_repeatedly() -> None:
        def read_after_control_c(_client: Client, *arguments: Any, **options: Any) -> Listing:
            signal.raise_signal(signal.SIGINT)
            return read_page(*arguments, **options)

        patches.enter_context(mock.patch.object(Client, "read_page", read_after_control_c))
        signal.raise_signal(signal.SIGINT)

    with ExitStack() as patches, after_changes(5, press_control_c_repeatedly):
        inherited = signal.signal(signal.SIGINT, signal.default_int_handler)
        patches.callback(signal.signal, signal.SIGINT, inherited)

        assert run(client, f"{import_of(tmp_path, wrong)} --yes") is ExitStatus.UNKNOWN
        assert signal.getsignal(signal.SIGINT) is signal.default_int_handler

    assert run(client, undo_in(capsys.readouterr().err) + " --yes") is ExitStatus.DONE
    assert contents(client) == APP


def test_an_import_that_loses_the_cluster_prints_an_undo_without_an_end(
    cluster: InMemoryCluster, client: Client, capsys: Captured, tmp_path: Path
) -> None:
    with after_changes(0, lambda: stop(cluster, "ss-0")):
        assert run(client, import_of(tmp_path, {"app/a": "9"}) + " --yes") is ExitStatus.UNKNOWN

    errors = capsys.readouterr().err
    assert "all later writes" in errors and "--until" not in undo_in(errors)


@pytest.mark.parametrize("is_during_question", [False, True])
def test_a_recovery_ends_the_undo(
    cluster: InMemoryCluster, client: Client, capsys: Captured, is_during_question: bool
) -> None:
    undo = undo_of(capsys, client, "del --prefix app/")
    if not is_during_question:
        cluster.recover()

    assert run(client, undo, ask=answering_after(cluster.recover)) is ExitStatus.FAILED

    assert "nothing was changed" in capsys.readouterr().err
    assert contents(client) == {}


def test_a_leader_that_cannot_tell_the_times_refuses(client: Client, capsys: Captured) -> None:
    undo = undo_of(capsys, client, "del --prefix app/")

    with mock.patch.object(ChangeHistory, "had_ttl", side_effect=ChangesMissing(0)):
        assert run(client, f"{undo} --yes") is ExitStatus.FAILED

    assert "history no longer reaches back" in capsys.readouterr().err
    assert contents(client) == {}


@pytest.mark.parametrize("mistake", ["deletion", "import"])
def test_a_change_that_is_too_large_for_the_history_says_so(
    cluster: InMemoryCluster, client: Client, capsys: Captured, tmp_path: Path, mistake: str
) -> None:
    keys = [f"big/{number}" for number in range(SINGLY_DELETED_KEYS_MAXIMUM + 1)]
    revision = client.transact(put=dict.fromkeys(keys, "v" * KIB)).revision
    cluster.leader().replica.limit_history(MIB)
    line = "del --prefix big/"
    if mistake == "import":
        line = import_of(tmp_path, dict.fromkeys(keys, "9"))

    assert run(client, f"{line} --yes") is ExitStatus.DONE
    assert "can't be undone" in capsys.readouterr().err

    wrong = contents(client)
    assert run(client, f"revert --prefix big/ {revision} --yes") is ExitStatus.FAILED
    assert "history no longer reaches back" in capsys.readouterr().err
    assert contents(client) == wrong


def test_permanent_keys_need_few_questions_for_their_times(
    client: Client, capsys: Captured
) -> None:
    client.transact(put={f"app/{number}": "" for number in range(200)})
    undo = undo_of(capsys, client, "del --prefix app/")

    with mock.patch.object(calls, "lifetime", wraps=calls.lifetime) as lifetime:
        assert run(client, f"{undo} --yes") is ExitStatus.DONE

    assert lifetime.call_count == 1


@pytest.mark.parametrize(
    "arguments",
    [
        "--prefix app/ 0",
        "--prefix app/ 3 --until 2",
        "--prefix app/ 3 --until soon",
        "--prefix app/ 3 --keep-lease",
        "--prefix app/ 3 --permanent --skip-expiring",
        "app/a 3 --dry-run",
        "app/a 3 --until 4",
    ],
)
def test_wrong_options_are_refused(client: Client, arguments: str) -> None:
    assert run(client, f"revert {arguments}") is ExitStatus.WRONG_USAGE


@pytest.mark.parametrize("seed", range(5))
def test_random_changes_are_reverted_unless_a_later_one_follows(client: Client, seed: int) -> None:
    random = Random(seed)
    keys = [f"app/{name}" for name in "abcdefghijkl"]

    def change(count: int) -> tuple[set[str], int]:
        """Returns the keys that were changed, and the last revision."""
        changed = set()
        for key in random.choices(keys, k=count):
            if client.get(key) and random.random() < 0.5:
                client.delete(key)
            else:
                client.put(key, random.choice("12"))
            changed.add(key)
        return changed, client.list().revision

    _, revision = change(10)
    before = contents(client)
    _, until = change(20)
    later, _ = change(8)
    present = contents(client)

    assert run(client, f"revert --prefix app/ {revision} --until {until} --yes") is ExitStatus.DONE

    reverted = contents(client)
    for key in keys:
        expected = present if key in later else before
        assert reverted.get(key) == expected.get(key)


def test_a_program_can_import_in_any_thread(client: Client, tmp_path: Path) -> None:
    line = import_of(tmp_path, {"app/a": "9"}) + " --yes"

    with ThreadPoolExecutor() as threads:
        assert threads.submit(run, client, line).result() is ExitStatus.DONE


def test_changes_that_stay_in_flight_are_announced(
    client: Client, capsys: Captured, tmp_path: Path
) -> None:
    line = import_of(tmp_path, {"app/x": "9", "app/y": "9"}) + " --yes"
    unanswered = mock.Mock(**{"get.side_effect": Empty})
    state = mock.Mock(**{"begin.return_value": unanswered}, timeout_s=1)

    with (
        mock.patch.object(many_keys, "state_of", return_value=state),
        after_changes(1, mock.Mock(side_effect=KeyboardInterrupt)),
    ):
        assert run(client, line) is ExitStatus.UNKNOWN

    assert "raise its --until" in capsys.readouterr().err
