"""`raftudp inspect` shows the content of a directory, and changes nothing."""

import json
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from raftudp.cli.inspect import inspect_command
from raftudp.common.old_data.levels import KEYSPACE, MACHINES
from raftudp.core.consensus.outputs import Outputs
from raftudp.core.consensus.vocabulary import Entry, EntryKind, HardState
from raftudp.core.store.commands import Command, OpenSession, Put, Transaction, UseMachine
from raftudp.core.store.keys.commands import DeletePrefix
from raftudp.core.store.keys.slices import RecordsSlice
from raftudp.core.store.machine_slice import MachineSlice
from raftudp.core.store.slices import PartsSlice
from raftudp.formats.encoding.records import encode_command
from raftudp.formats.encoding.snapshots import SnapshotEncoder
from raftudp.system.disk.files import RealFiles
from raftudp.system.disk.snapshot_file import snapshot_name
from tests.operations.administration.backup_source import Source, backed_up
from tests.system.disk.written_instance import (
    ME,
    OTHER,
    adopt,
    command,
    contents,
    created,
    creation,
    head_at,
    started,
    write,
)

pytestmark = pytest.mark.thorough

COLUMNS = 80


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    """An instance with a snapshot and a few entries."""
    path = tmp_path / "data"
    with created(path) as log:
        for index in range(2, 8):
            write(log, Outputs(first_index=index, entries=[command(1, b"secret")]))
        adopt(RealFiles(path), log, 5)
    return path


def inspect(path: Path, *options: str) -> Result:
    return CliRunner().invoke(inspect_command, [str(path), *options])


def test_it_says_what_is_there_and_changes_nothing(directory: Path) -> None:
    """The output names the replica, the end of the log and that it is undamaged.

    It fits 80 columns and has no values.
    """
    before = contents(directory)
    done = inspect(directory)
    assert done.exit_code == 0
    for expected in (
        ME.instance_id.hex(),
        "up to 7, feature level 0",
        "continues with this data",
        "log-000000000001",
        "snapshot-",
    ):
        assert expected in done.output
    assert max(map(len, done.output.splitlines())) <= COLUMNS
    assert "secret" not in done.output
    assert contents(directory) == before


def test_json_has_one_object_on_each_line(directory: Path) -> None:
    """The directory, its segments and its snapshots."""
    done = inspect(directory, "--json")
    lines = [json.loads(line) for line in done.output.splitlines()]
    assert [line["kind"] for line in lines] == ["directory", "segment", "snapshot"]
    whole, segment, snapshot = lines
    assert (whole["term"], whole["voted_for"], whole["last_log_index"]) == (1, None, 7)
    assert (whole["snapshot_index"], whole["at_a_start"], whole["damage"]) == (5, "resumes", None)
    assert whole["feature_level"] == 0
    assert (segment["first_index"], segment["last_index"], segment["is_torn"]) == (1, 7, False)
    assert (snapshot["index"], snapshot["keys"], snapshot["damage"]) == (5, 1, None)


def test_damage_is_reported(directory: Path) -> None:
    """The output says where it is and what the next start does. The exit status is 1."""
    path = directory / "log-000000000001"
    data = bytearray(path.read_bytes())
    data[data.index(b"secret")] ^= 1
    path.write_bytes(data)
    done = inspect(directory)
    assert done.exit_code == 1
    assert "log-000000000001 is damaged in the batch at byte" in done.output
    assert "starts empty" in done.output


def test_a_damaged_snapshot_is_reported(directory: Path) -> None:
    """The replica can continue without it."""
    path = directory / snapshot_name(5)
    path.write_bytes(path.read_bytes()[:-1])
    whole, _, snapshot = map(json.loads, inspect(directory, "--json").stdout.splitlines())
    assert (whole["snapshot_index"], whole["at_a_start"]) == (0, "resumes")
    assert snapshot["damage"] == f"{path.name} is incomplete"


@pytest.mark.parametrize(("index", "term"), [(30, 2), (6, 2)], ids=["after the log", "within it"])
def test_a_snapshot_that_a_start_drops_is_not_used(directory: Path, index: int, term: int) -> None:
    """The process ended after a leader's snapshot got its name, and before the log recorded it."""
    with started(directory) as recovery:
        write(recovery.log, Outputs(hard_state=HardState(term, None)))
        adopt(RealFiles(directory), recovery.log, index, term)
    whole = json.loads(inspect(directory, "--json").stdout.splitlines()[0])
    with started(directory) as recovery:
        assert recovery.instance is not None
        assert whole["snapshot_index"] == recovery.instance.state.base.index == 5


def test_the_log_of_another_server_is_reported(tmp_path: Path) -> None:
    """A start sets it aside."""
    with started(tmp_path) as recovery:
        recovery.log.begin(OTHER)
        write(recovery.log, creation())
    done = inspect(tmp_path)
    assert done.exit_code == 1
    assert "the log belongs to ss-1" in done.output and "starts empty" in done.output


def test_an_unused_directory_is_empty(tmp_path: Path) -> None:
    """This is no error, but a missing directory is."""
    done = inspect(tmp_path)
    assert done.exit_code == 0 and "no replica has used this directory" in done.output
    done = inspect(tmp_path / "missing")
    assert done.exit_code == 2 and "can't be read" in done.stderr


def test_a_backup_is_described(tmp_path: Path) -> None:
    """The output says that it is complete. A damaged one gives one line and exit status 1."""
    path = tmp_path / "backup"
    backed_up(Source(), path)
    done = inspect(path, "--json")
    told = json.loads(done.output)
    assert (done.exit_code, told["keys"], told["index"]) == (0, 5, 9)
    done = inspect(path)
    assert "complete; 5 keys" in done.output and "value" not in done.output
    path.write_bytes(path.read_bytes()[:-1])
    done = inspect(path)
    assert done.exit_code == 1 and len(done.stderr.splitlines()) == 1
    in_json = inspect(path, "--json")
    (line,) = in_json.stdout.splitlines()
    refused = json.loads(line)
    assert in_json.exit_code == 1 and in_json.stderr == done.stderr
    assert refused.pop("error") in done.stderr and refused.pop("kind") == "backup"
    assert refused == dict.fromkeys(told.keys() - {"kind"})


def crash(*_: object) -> None:
    raise OSError("crash")


def crash_before_the_manifest(directory: Path) -> None:
    """The state after a crash between the creation of a segment and its entry in the manifest."""
    manifest = (directory / "manifest").read_bytes()
    with started(directory):
        (directory / "manifest").write_bytes(manifest)


@pytest.mark.parametrize("is_first", [False, True])
def test_a_segment_that_was_not_announced_is_left_out(
    directory: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_first: bool
) -> None:
    """A start ignores and deletes it too. It is reported, but not as damage."""
    if is_first:
        directory = tmp_path / "blank"
        with started(directory) as recovery, monkeypatch.context() as patched:
            recovery.log.begin(ME)
            patched.setattr("raftudp.system.disk.disk_log.write_manifest", crash)
            with pytest.raises(OSError, match="crash"):
                write(recovery.log, creation())
    else:
        crash_before_the_manifest(directory)
    name = "log-000000000001" if is_first else "log-000000000002"
    assert (directory / name).exists()
    before = contents(directory)
    done = inspect(directory)
    assert done.exit_code == 0, done.output
    assert ("starts empty" in done.output) == is_first
    told = next(line for line in done.output.splitlines() if line.startswith(name))
    assert told.endswith("removed at next start")
    assert max(map(len, done.output.splitlines())) <= COLUMNS
    done = inspect(directory, "--json")
    lines = [json.loads(line) for line in done.output.splitlines()]
    assert lines[0]["damage"] is None
    assert [line["name"] for line in lines if line.get("is_unannounced")] == [name]
    assert contents(directory) == before
    with started(directory) as recovery:
        assert recovery.damage is None and (recovery.instance is None) == is_first


def test_an_unannounced_segment_does_not_hide_one_that_is_missing(directory: Path) -> None:
    """It is reported by name, as at a start."""
    crash_before_the_manifest(directory)
    (directory / "log-000000000001").unlink()
    done = inspect(directory)
    assert done.exit_code == 1
    assert "log-000000000001 is missing" in done.output and "starts empty" in done.output


def test_data_that_was_set_aside(directory: Path) -> None:
    """It may have writes that the cluster lost, so its keys can be read."""
    with started(directory) as recovery:
        recovery.log.set_aside()
    aside = directory / "set-aside-000001"
    done = inspect(aside)
    assert done.exit_code == 0, done.output
    assert done.output.startswith(f"server       {ME.name}\n")
    assert "not used: this data was set aside" in done.output
    assert max(map(len, done.output.splitlines())) <= COLUMNS


@pytest.mark.parametrize("place", ["log", "snapshot"])
def test_data_that_was_set_aside_has_its_feature_level(directory: Path, place: str) -> None:
    """The folder has no manifest, which records the level of a directory in use."""
    with started(directory) as recovery:
        if place == "log":
            entry = Entry(1, EntryKind.LEVEL, MACHINES)
            write(recovery.log, Outputs(first_index=8, entries=[entry]))
        recovery.log.set_aside()
    aside = directory / "set-aside-000001"
    if place == "snapshot":
        encoder = SnapshotEncoder()
        head = head_at(5, 1)._replace(level=MACHINES)
        records = [encoder.head(head), encoder.slice(PartsSlice(0, 0, b"")), encoder.end()]
        (aside / snapshot_name(5)).write_bytes(b"".join(records))
    assert f"feature level {MACHINES}\n" in inspect(aside).output
    assert json.loads(inspect(aside, "--json").output.splitlines()[0])["feature_level"] == MACHINES


def test_keys_are_those_of_the_snapshot_and_the_log(tmp_path: Path) -> None:
    """The list includes the last writes, which may not be committed."""
    operations = [OpenSession(), Put(b"colour", b"red"), Put(b"shape", b"\xff")]
    with created(tmp_path) as log:
        for number, operation in enumerate(operations):
            one = Command(b"c" * 16, 2 if number else 0, number, 1, operation)
            entry = command(1, encode_command(one))
            write(log, Outputs(first_index=number + 2, entries=[entry]))
    done = inspect(tmp_path, "--keys")
    assert done.exit_code == 0, done.output
    assert "colour  red" in done.output
    done = inspect(tmp_path, "--keys", "--json")
    lines = [json.loads(line) for line in done.output.splitlines()]
    assert [line for line in lines if line["kind"] == "key"] == [
        {"kind": "key", "key": "colour", "value": "red", "revision": 3},
        {"kind": "key", "key": "shape", "value": {"base64": "/w=="}, "revision": 4},
    ]


def test_keys_of_a_snapshot_and_of_a_large_command(directory: Path) -> None:
    """The command takes several entries."""
    put = encode_command(Command(b"c" * 16, 8, 1, 1, Put(b"large", b"v" * 1_000)))
    entries = [
        command(1, encode_command(Command(b"c" * 16, 0, 0, 1, OpenSession()))),
        Entry(1, EntryKind.COMMAND_PART, put[:600]),
        command(1, put[600:]),
    ]
    with started(directory) as recovery:
        write(recovery.log, Outputs(first_index=8, entries=entries))
    lines = map(json.loads, inspect(directory, "--keys", "--json").stdout.splitlines())
    keys = {line["key"]: line["value"] for line in lines if line["kind"] == "key"}
    assert keys == {"key": "value", "large": "v" * 1_000}


def test_keys_of_a_snapshot_with_a_state_machine(directory: Path) -> None:
    """Its class is not needed."""
    encoder = SnapshotEncoder()
    records = [
        encoder.head(head_at(5, 1)._replace(level=MACHINES)),
        encoder.slice(MachineSlice("Bank", 1, b"state")),
        encoder.slice(RecordsSlice((b"colour",), ((1).to_bytes(8) + b"red",))),
        encoder.slice(PartsSlice(0, 0, b"")),
        encoder.end(),
    ]
    (directory / snapshot_name(5)).write_bytes(b"".join(records))
    done = inspect(directory, "--keys")
    assert (done.exit_code, done.stderr) == (0, "")
    assert "colour  red" in done.stdout


def test_keys_of_a_damaged_directory(directory: Path) -> None:
    """An error without a traceback."""
    (directory / "manifest").unlink()
    done = inspect(directory, "--keys")
    assert done.exit_code == 1
    assert "the keys can't be read: the manifest is missing" in done.stderr


def test_the_keys_include_commands_behind_a_feature_level(tmp_path: Path) -> None:
    """The level is in the log, and in no snapshot. The class of a state machine is not needed."""
    client = bytes(16)
    commands = [
        Command(client, 0, 0, 0, OpenSession()),
        Command(client, 0, 0, 0, UseMachine("Bank", 1)),
        Command(client, 3, 1, 1, Transaction((), ((b"kept", b""), (b"gone", b"")), ())),
        Command(client, 3, 2, 2, DeletePrefix(b"g")),
    ]
    entries = [Entry(1, EntryKind.LEVEL, KEYSPACE)]
    entries += [Entry(1, EntryKind.COMMAND, encode_command(each)) for each in commands]
    with created(tmp_path) as log:
        write(log, Outputs(first_index=2, entries=entries))
    output = inspect(tmp_path, "--keys").output
    assert "kept" in output and "gone" not in output
