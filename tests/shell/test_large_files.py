"""`import`, `export` and lists keep only a part of the keys in memory."""

import sqlite3
import subprocess
import sys
import tempfile
import tracemalloc
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftudp.common import user_files
from raftudp.common.user_text import decode_chunks
from raftudp.errors import TextError
from raftudp.limits import (
    IMPORT_ENTRY_CHARACTERS_MAXIMUM,
    KEY_BYTES_MAXIMUM,
    MIB,
    VALUE_BYTES_MAXIMUM,
)
from raftudp_shell.running import listed_expiry, staged_keys
from raftudp_shell.running.key_files.formats import FORMATS
from tests.in_memory_cluster import one_replica
from tests.shell.clusters import values_of, with_keys
from tests.shell.key_files import KEYS, limit_entries, outcome, text_in
from tests.shell.running import Captured, run, short_pages


def peak_bytes(action: Callable[[], object]) -> int:
    tracemalloc.start()
    try:
        assert action() == 0
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize("name", FORMATS)
@pytest.mark.parametrize("line_end", ["\n", " "], ids=["lines", "one line"])
def test_a_small_window_finds_the_same_keys_and_faults(
    monkeypatch: pytest.MonkeyPatch, name: str, line_end: str
) -> None:
    """An error near the end has the same line and column as with all of the text in memory."""
    text = text_in(name, KEYS).replace("\n", "\n" if name == "env" else line_end)
    damaged = f'{text}\n"' if name == "env" else ";".join(text.rsplit(":", 1))
    error = outcome([damaged])
    assert isinstance(error, str)
    limit_entries(monkeypatch, 80)
    assert (outcome(text), outcome(damaged)) == (KEYS, error)


@pytest.mark.parametrize(
    "text", ["# a\n\n" * 99 + "a=1" + "\n# a" * 99, "{" + " " * 999 + '"a":' + "\n" * 999 + "1}"]
)
def test_spaces_and_comments_may_be_longer_than_the_window(
    monkeypatch: pytest.MonkeyPatch, text: str
) -> None:
    """They are no entries."""
    limit_entries(monkeypatch, 80)
    assert outcome(text) == {b"a": b"1"}


@pytest.mark.parametrize(
    "text", ["a=1\nb=...", "a=1\nb=2 # ...", "a=1\n# ...", '{"a": 1,\n"b": "..."}', '{"a":\n[...]}']
)
def test_an_entry_is_never_cut_off(monkeypatch: pytest.MonkeyPatch, text: str) -> None:
    """Its rest would be read as another entry."""
    limit_entries(monkeypatch, 80)
    error = outcome(text.replace("...", "true," * 99 + "1"))
    assert str(error).startswith("line 2: this entry has more than 80 characters")


def test_the_largest_entry_fits_into_the_window() -> None:
    """In JSON, a zero byte takes six characters."""
    largest = text_in("jsonl", {bytes(KEY_BYTES_MAXIMUM): bytes(VALUE_BYTES_MAXIMUM)})
    assert len(largest) < IMPORT_ENTRY_CHARACTERS_MAXIMUM


@given(st.lists(st.sampled_from([b"a", b"\r", b"\n", b"\xc3", b"\xa9"])))
def test_chunks_are_decoded_like_a_whole_file(chunks: list[bytes]) -> None:
    """A character or a line end may be split. An error has the same line."""

    def result(read: Callable[[], str]) -> str:
        try:
            return read()
        except TextError as error:
            return str(error)

    whole = result(lambda: "".join(decode_chunks([b"a=1" + b"".join(chunks)])))
    assert result(lambda: "".join(decode_chunks([b"a=1", *chunks]))) == whole


@pytest.fixture(scope="module")
def large_keys() -> dict[bytes, bytes]:
    return {b"k%03d" % number: b"v" * (MIB // 32) for number in range(256)}


@pytest.mark.parametrize("name", FORMATS)
def test_an_import_keeps_neither_the_text_nor_the_values(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, large_keys: dict[bytes, bytes], name: str
) -> None:
    """The values have 8 MiB."""
    limit_entries(monkeypatch, MIB // 16)
    monkeypatch.setattr(user_files, "_CHUNK_BYTES", MIB // 16)
    line = f"import '{tmp_path}/f' --dry-run"

    # The first run loads the command's modules, which must not count as its memory.
    (tmp_path / "f").write_text(text_in(name, {b"a": b"1"}))
    assert run(one_replica(), line) == 0

    (tmp_path / "f").write_text(text_in(name, large_keys))
    assert peak_bytes(lambda: run(one_replica(), line)) < 4 * MIB


def test_an_export_does_not_collect_large_values(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, large_keys: dict[bytes, bytes]
) -> None:
    """They are fewer than the small ones that are written together."""
    cluster = with_keys(large_keys)
    monkeypatch.setattr(listed_expiry, "_BATCH_BYTES", MIB // 4)
    with short_pages(8):
        assert peak_bytes(lambda: run(cluster, f"export --file '{tmp_path}/f'")) < 4 * MIB
    assert len((tmp_path / "f").read_text().splitlines()) == len(large_keys)


def test_without_a_temporary_directory_the_keys_stay_in_memory(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The pod of a replica has none."""
    connect = Mock(wraps=sqlite3.connect)
    monkeypatch.setattr(sqlite3, "connect", connect)
    for name in ("", ":memory:"):
        with staged_keys.staged_keys(b"p/") as staged:
            staged[b"a"] = b""
            assert list(staged.wanted()) == [(b"p/a", b"", 1)]
        assert connect.call_args.args == (name,)
        monkeypatch.setattr(tempfile, "gettempdir", Mock(side_effect=FileNotFoundError))


def test_a_full_temporary_directory_changes_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: Captured
) -> None:
    """The error says how to choose another one."""
    connect = sqlite3.connect

    def small(name: str, **options: Any) -> sqlite3.Connection:
        database: sqlite3.Connection = connect(name, **options)
        database.execute("PRAGMA max_page_count = 20")
        return database

    monkeypatch.setattr(sqlite3, "connect", small)
    (tmp_path / "f").write_text(f"a=1\nb={'v' * MIB}")
    cluster = one_replica()
    assert run(cluster, f"import '{tmp_path}/f' --yes") == 1
    assert "is full). Set TMPDIR to a directory with more room" in capsys.readouterr().err
    assert not values_of(cluster)


def test_a_python_without_sqlite_gets_advice() -> None:
    """pyenv builds such a Python if the headers are missing."""
    program = """
import sys
sys.modules["sqlite3"] = None
from raftudp import NotDone
from raftudp_shell.running.commands import import_
try:
    import_.run(None, "keys.json")
except NotDone as error:
    print(error)
"""
    printed = subprocess.check_output([sys.executable, "-c", program], text=True)
    assert "lacks the module sqlite3" in printed
