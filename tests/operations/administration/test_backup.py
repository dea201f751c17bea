"""Backup files are written completely or not at all, and can be read back."""

import io
import json
import os
from collections.abc import Callable
from pathlib import Path

import pytest

from raftudp.client.results import Fetched
from raftudp.errors import BackupError, BackupGone, ClientError, NoAnswer, NotDone
from raftudp.operations.administration import backup_file, backup_places
from raftudp.operations.administration.administrative_command import CommandSettings
from raftudp.operations.administration.backup import back_up
from raftudp.operations.administration.backup_file import items, verify
from raftudp.operations.administration.backup_places import (
    InMemory,
    NewFile,
    StandardOutput,
    source_at,
)
from tests.operations.administration.backup_source import (
    BLOCK_BYTES,
    CLUSTER,
    ITEMS,
    Pipe,
    Source,
    backed_up,
    stream,
)


def test_what_was_backed_up_is_read_back(tmp_path: Path) -> None:
    """The file has all keys and its own description. No temporary file remains."""
    path = tmp_path / "backup"
    source = Source(None, b"", None)
    facts = backed_up(source, path)
    assert facts == verify(path)
    assert (facts.cluster, facts.index, facts.term, facts.keys) == (CLUSTER, 9, 2, 5)
    assert facts.size_bytes == path.stat().st_size
    assert list(items(path)) == ITEMS
    assert list(tmp_path.iterdir()) == [path]
    assert path.stat().st_mode & 0o777 == 0o600
    numbers = [(number, server) for _, number, server in source.asked]
    assert numbers[0] == (0, None)
    assert {server for _, server in numbers[1:]} == {"host:1"}
    assert numbers.count((1, "host:1")) == 2  # it was not ready the first time


@pytest.mark.parametrize(
    "error", [BackupGone("gone"), NoAnswer("silent", "silent"), b"nonsense" * 9]
)
def test_an_interrupted_backup_starts_again(tmp_path: Path, error: ClientError | bytes) -> None:
    """It uses another token, and asks the current leader."""
    path = tmp_path / "backup"
    told: list[str] = []
    # A block that was asked for ahead is asked for once more before the backup gives up.
    errors = [error] * (2 if isinstance(error, NoAnswer) else 1)
    source = Source(None, *errors)

    assert backed_up(source, path, told.append) == verify(path)

    token, *place = source.asked[1 + len(errors)]
    assert place == [0, None]
    assert token != source.asked[0][0]
    assert told[0].startswith("The backup could not be made yet, and is tried again. ")


def test_a_shorter_second_attempt_leaves_nothing_of_the_first(tmp_path: Path) -> None:
    """Most keys are deleted before the second attempt."""
    path = tmp_path / "backup"
    large = stream(held=[item._replace(value=bytes(1_000)) for item in ITEMS])
    blocks = len(large) // BLOCK_BYTES
    source = Source(*[None] * (blocks - 1), BackupGone("gone"), data=large)

    def delete_keys(_text: str) -> None:
        source.data = stream(held=ITEMS[:1])

    facts = backed_up(source, path, delete_keys)

    assert facts == verify(path)
    assert list(items(path)) == ITEMS[:1]


@pytest.mark.parametrize(
    "script", [[NoAnswer("no leader", "no-leader")] * 999, [b""] * 9999, [NotDone("not now")]]
)
def test_a_failed_backup_changes_no_file(tmp_path: Path, script: list[ClientError | bytes]) -> None:
    """An earlier file of that name is unchanged too."""
    path = tmp_path / "backup"
    backed_up(Source(), path)
    earlier = path.read_bytes()
    with pytest.raises(BackupError, match="was not made"):
        backed_up(Source(*script), path)
    assert [file.read_bytes() for file in tmp_path.iterdir()] == [earlier]


def test_a_place_that_can_not_be_written_is_an_error(tmp_path: Path) -> None:
    """Before or after the data was fetched."""
    with pytest.raises(BackupError, match=r"can't be written .*No such file"):
        backed_up(Source(), tmp_path / "missing" / "backup")
    source = Source(BackupGone("gone"))
    with pytest.raises(BackupError, match="not a regular file"):
        backed_up(source, tmp_path / "folder", lambda _: (tmp_path / "folder").mkdir())
    assert [file.name for file in tmp_path.iterdir()] == ["folder"]


def test_a_backup_in_memory_starts_again_without_its_first_part() -> None:
    """It is the saved state of a restore."""
    memory = InMemory("saved")
    assert backed_up(Source(None, None, BackupGone("gone")), memory) == verify(memory)
    assert list(items(memory)) == ITEMS


def test_a_replica_that_sends_blocks_without_an_end_is_not_followed(tmp_path: Path) -> None:
    """The stream is not complete after the number of blocks that it announced."""
    blocks = -(-len(stream()) // BLOCK_BYTES)
    source = Source(*[stream()[number : number + 1] for number in range(blocks + 1)])
    told: list[str] = []
    assert backed_up(source, tmp_path / "backup", told.append).keys == len(ITEMS)
    assert "host:1 sends more blocks than the backup has" in told[0]


def test_a_long_backup_shows_its_progress(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Here a block counts as a MiB, and there is a line for every second one."""
    monkeypatch.setattr("raftudp.operations.administration.backup.MIB", BLOCK_BYTES)
    monkeypatch.setattr("raftudp.operations.administration.backup.TELL_BYTES", 2 * BLOCK_BYTES)
    told: list[str] = []
    backed_up(Source(), tmp_path / "backup", told.append)
    total = round(len(stream()) / BLOCK_BYTES)
    assert told[:2] == [f"2 of {total} MiB", f"4 of {total} MiB"]


def test_a_backup_that_is_deleted_after_its_check_is_an_error(tmp_path: Path) -> None:
    """A restore reads it several times."""
    backed_up(Source(), tmp_path / "backup")
    backup = backup_file.OwnBackup(tmp_path / "backup")
    (tmp_path / "backup").unlink()
    with pytest.raises(BackupError, match=r"can't be read any more \(No such file"):
        next(backup.slices())


def test_a_terminal_is_not_read_as_a_backup() -> None:
    """The command would wait without a word."""
    first, second = os.openpty()
    with (
        os.fdopen(first, "rb"),
        os.fdopen(second, "rb") as terminal,
        pytest.raises(BackupError, match="Add < FILE"),
    ):
        source_at(Path("-"), lambda: terminal)


def refused(path: Path, data: bytes) -> str:
    path.write_bytes(data)
    with pytest.raises(BackupError) as error:
        verify(path)
    assert "\n" not in str(error.value)
    return str(error.value)


def test_each_changed_byte_is_detected(tmp_path: Path) -> None:
    """A file that was cut off is detected too."""
    path = tmp_path / "backup"
    backed_up(Source(), path)
    whole = path.read_bytes()
    for at in range(len(whole)):
        changed = bytearray(whole)
        changed[at] ^= 1
        refused(path, bytes(changed))
        refused(path, whole[:at])
    assert "bytes after the end" in refused(path, whole + b"x")


def test_each_unusable_file_has_an_error_of_its_own(tmp_path: Path) -> None:
    """Another kind of file, a later format, a snapshot in a later format, and a missing file."""
    path = tmp_path / "backup"
    for data in (b"", b"text\n", b"[1]\n", b'{"a": 1}\n', bytes(5000), b"[" * 900):
        assert "is not a backup" in refused(path, data)
    assert "it is empty" in refused(path, b"")
    later = json.dumps({"raftudp_backup": 4, "anything": []}).encode() + b"\nwhatever"
    assert "has format 4, and this version of raftudp reads formats up to 3" in refused(path, later)
    with pytest.raises(BackupError, match=r"can't be read \(No such file"):
        verify(tmp_path / "missing")
    with pytest.raises(BackupError, match=r"can't be read \(Is a directory"):
        verify(tmp_path)


def test_a_cluster_that_was_never_open_has_no_backup(tmp_path: Path) -> None:
    """Replicas give no backup of it, and a file that has one is refused."""
    path = tmp_path / "backup"
    place = NewFile(path)
    writer = backup_file.BackupWriter(place)
    writer.write(stream(None))
    with pytest.raises(BackupError, match="never open to clients"):
        writer.finish()
    place.abandon()
    assert not any(tmp_path.iterdir())


@pytest.mark.parametrize("kind", ["pipe", "directory", "link to a pipe", "root", "no name"])
def test_only_regular_files_are_written(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, kind: str
) -> None:
    """Other files are refused before any server is asked.

    They stay unchanged, and no other file is created.
    """
    monkeypatch.chdir(tmp_path)
    os.mkfifo(tmp_path / "pipe")
    (tmp_path / "directory").mkdir()
    (tmp_path / "link to a pipe").symlink_to(tmp_path / "pipe")
    before = sorted(tmp_path.iterdir())
    place = {"root": Path("/"), "no name": Path()}.get(kind, tmp_path / kind)
    source = Source()
    with pytest.raises(BackupError, match=r"was not made.*not a regular file"):
        backed_up(source, place)
    assert not source.asked
    assert sorted(tmp_path.iterdir()) == before
    assert (tmp_path / "pipe").is_fifo() and (tmp_path / "directory").is_dir()


def test_a_backup_on_standard_output_is_the_same(tmp_path: Path) -> None:
    """Nothing else is written there. The backup can be read from standard input."""
    stream = io.BytesIO()
    facts = backed_up(Source(None, BackupGone("gone")), StandardOutput(stream))
    data = io.BytesIO(stream.getvalue())
    backup = source_at(Path("-"), lambda: data)
    assert str(backup) == "standard input"
    assert verify(backup) == facts
    assert list(items(backup)) == list(items(backup)) == ITEMS


def test_standard_output_gets_nothing_of_an_interrupted_attempt() -> None:
    """The first attempt fails at its last block, when the buffer has all the others."""
    output = io.BytesIO()
    last = (len(stream()) - 1) // BLOCK_BYTES
    source = Source(*[None] * last, BackupGone("gone"))

    backed_up(source, StandardOutput(output))

    assert list(items(InMemory("output", output.getvalue()))) == ITEMS


@pytest.mark.parametrize("is_redirected", [False, True], ids=["backup FILE", "backup - > FILE"])
def test_the_whole_file_is_synced(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_redirected: bool
) -> None:
    """A power failure must not cut off a backup, which may be the only copy of replaced data."""
    path = tmp_path / "backup"
    synced: list[os.stat_result] = []
    monkeypatch.setattr(os, "fsync", lambda descriptor: synced.append(os.fstat(descriptor)))

    if is_redirected:
        with path.open("wb") as output:
            facts = backed_up(Source(), StandardOutput(output))
    else:
        facts = backed_up(Source(), path)

    sizes = [one.st_size for one in synced if os.path.samestat(one, path.stat())]
    assert facts.size_bytes in sizes


def test_a_large_backup_does_not_fill_the_memory_of_its_client() -> None:
    """It is written before it is complete. Then it can't be started again, and an error says so."""
    stream = io.BytesIO()
    backed_up(Source(), StandardOutput(stream, 100))
    assert verify(InMemory("a", stream.getvalue())).keys == len(ITEMS)
    stream = io.BytesIO()
    with pytest.raises(
        BackupError, match=r"Only a part of the backup .*Run the same command again"
    ):
        backed_up(Source(None, None, None, BackupGone("gone")), StandardOutput(stream, 100))
    with pytest.raises(BackupError, match="is incomplete"):
        verify(InMemory("a", stream.getvalue()))


@pytest.mark.parametrize("encoding", ["utf-16", "utf-8-sig"])
def test_a_backup_that_powershell_converted_is_named(tmp_path: Path, encoding: str) -> None:
    """Its `>` decodes the output of a command, and writes it as text."""
    path = tmp_path / "backup"
    backed_up(Source(), path)
    converted = path.read_bytes().decode("cp437").encode(encoding)
    assert "as `>` does in Windows PowerShell" in refused(path, converted)


def test_in_a_pod_the_error_has_the_command_for_your_own_machine(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The file system of the client's pod can't be written to."""
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "10.0.0.1")
    monkeypatch.setenv("HOSTNAME", "c1")
    with pytest.raises(BackupError) as error:
        backed_up(Source(), tmp_path / "missing" / "backup")
    *_, command = str(error.value).splitlines()
    assert command == "kubectl exec c1 -- raftudp backup - > FILE"


def test_standard_input_that_is_no_backup_is_not_read_to_its_end() -> None:
    """It may have no end."""
    with Path("/dev/zero").open("rb") as endless, pytest.raises(BackupError, match="not a backup"):
        verify(source_at(Path("-"), lambda: endless))


def test_a_backup_on_standard_input_has_a_maximum_size(monkeypatch: pytest.MonkeyPatch) -> None:
    """One byte more is refused."""
    stream = io.BytesIO()
    backed_up(Source(), StandardOutput(stream))
    size = len(stream.getvalue())
    monkeypatch.setattr(backup_places, "BACKUP_INPUT_BYTES_MAXIMUM", size)
    assert verify(source_at(Path("-"), lambda: Pipe(stream.getvalue()))).size_bytes == size
    monkeypatch.setattr(backup_places, "BACKUP_INPUT_BYTES_MAXIMUM", size - 1)
    with pytest.raises(BackupError, match="Standard input has more than"):
        verify(source_at(Path("-"), lambda: Pipe(stream.getvalue())))


class MeasuringSource(Source):
    """Records how far ahead each block is asked for."""

    def __init__(self, *script: ClientError | bytes | None) -> None:
        super().__init__(*script)
        self.ahead: list[int] = []

    def ask_for_block(
        self, token: bytes, number: int, server: str, *, timeout: float
    ) -> Callable[[], Fetched]:
        self.ahead.append(number - self.asked[-1][1])
        return super().ask_for_block(token, number, server, timeout=timeout)


@pytest.mark.parametrize("third", [None, b"", NoAnswer("late", "slow")], ids=repr)
def test_blocks_are_asked_for_ahead(tmp_path: Path, third: ClientError | bytes | None) -> None:
    """One that is late or not ready is asked for again, in the same backup."""
    source = MeasuringSource(None, None, third)
    backed_up(source, tmp_path / "backup")
    assert (tmp_path / "backup").read_bytes().endswith(source.data)
    assert max(source.ahead) >= 3
    assert len({token for token, _, _ in source.asked}) == 1


def test_blocks_behind_one_that_was_not_ready_are_kept(tmp_path: Path) -> None:
    """They have crossed the link already, so only the missing one is asked for again."""

    class AnsweringAtOnce(Source):
        def ask_for_block(
            self, token: bytes, number: int, server: str, *, timeout: float
        ) -> Callable[[], Fetched]:
            fetched = self.fetch_backup(token, number, server, timeout=timeout)
            return lambda: fetched

    source = AnsweringAtOnce(None, None, b"")
    backed_up(source, tmp_path / "backup")
    assert (tmp_path / "backup").read_bytes().endswith(source.data)
    numbers = sorted(number for _, number, _ in source.asked)
    assert numbers == sorted([2, *range(-(-len(source.data) // BLOCK_BYTES))]) and numbers[-1] > 2


def test_a_file_that_appears_meanwhile_can_be_protected(tmp_path: Path) -> None:
    """A restore that was blocked must not replace what another one has saved."""
    late = NewFile(tmp_path / "saved")
    (tmp_path / "saved").write_text("of the other one")
    with pytest.raises(BackupError, match="File exists"):
        backed_up(Source(), late)
    assert [file.read_text() for file in tmp_path.iterdir()] == ["of the other one"]


def test_a_reason_for_retries_is_told_once() -> None:
    """Without a quorum there are five attempts in a second."""
    told: list[str] = []
    source = Source(*(NoAnswer(text, "slow") for text in ("one", "one", "two", "two")))
    back_up(source, InMemory("backup"), CommandSettings(60, told.append, sleep=lambda _: None))
    assert [line.split()[-1] for line in told] == ["one", "two"]
