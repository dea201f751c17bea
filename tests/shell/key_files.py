"""Writes and reads the files of `export` and `import`."""

import pytest
from hypothesis import strategies as st

from raftudp.core.store.keys.items import Item
from raftudp_shell.running.key_files import text_window
from raftudp_shell.running.key_files.format_names import FileFormat
from raftudp_shell.running.key_files.formats import lines_in, read_keys

SYNTAX = st.text("\\\"'$`#!.= \t\r\nnxu0{}[]:,é\xa0")
BYTES = st.binary() | (st.text() | SYNTAX).map(str.encode)
KEYS = {b"k%03d" % number: b"line\n%d'" % number for number in range(100)}


def limit_entries(patch: pytest.MonkeyPatch, characters: int) -> None:
    patch.setattr(text_window, "IMPORT_ENTRY_CHARACTERS_MAXIMUM", characters)


def text_in(name: str, keys: dict[bytes, bytes]) -> str:
    return "".join(lines_in(FileFormat(name), (Item(*pair, 1) for pair in keys.items())))


def outcome(pieces: str | list[str]) -> dict[bytes, bytes] | str:
    """The keys, or the error. A plain text is read character by character."""
    values: dict[bytes, bytes] = {}
    try:
        read_keys(pieces, values)
    except ValueError as error:
        return str(error)
    return values
