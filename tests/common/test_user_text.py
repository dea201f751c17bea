"""Reading text in the encodings that editors use, and the errors for other bytes."""

import codecs
import io
from collections.abc import Iterable
from pathlib import Path

import pytest

from raftudp.common import user_text
from raftudp.common.user_text import (
    Undecodable,
    decode,
    decode_chunks,
    is_encoding,
    read_lines,
    split_list,
    unusual_characters,
)
from raftudp.errors import TextError

TEXT = "submit write año 1\r\nsubmit read año\rstatus\n\nlast"
LINES = ["submit write año 1", "submit read año", "status", "", "last"]
UNICODE = {
    "utf-8": TEXT.encode(),
    "utf-8 with a mark": codecs.BOM_UTF8 + TEXT.encode(),
    "utf-16-le": codecs.BOM_UTF16_LE + TEXT.encode("utf-16-le"),
    "utf-16-be": codecs.BOM_UTF16_BE + TEXT.encode("utf-16-be"),
}


class Pipe:
    """A pipe that returns the data in these chunks."""

    def __init__(self, chunks: Iterable[bytes]) -> None:
        self.chunks = [chunk for chunk in chunks if chunk]

    def read1(self, size: int = -1, /) -> bytes:
        return self.chunks.pop(0) if self.chunks else b""


def lines_of(data: bytes, size: int, encoding: str | None = None) -> list[str | Undecodable]:
    chunks = (data[start : start + size] for start in range(0, len(data), size))
    return list(read_lines(Pipe(chunks), encoding))


@pytest.mark.parametrize("data", UNICODE.values(), ids=UNICODE)
@pytest.mark.parametrize("size", [1, 2, 3, 1_000])
def test_unicode_is_read_by_its_mark(data: bytes, size: int) -> None:
    """UTF-8 needs no byte-order mark.

    Each kind of line end counts once, in whatever chunks the data arrives.
    """
    assert decode(data) == TEXT
    assert lines_of(data, size) == LINES


def test_a_line_is_there_as_soon_as_it_is_complete() -> None:
    """A program that writes a command waits for the answer before it writes the next one."""
    pipe = Pipe([b"a\n", b"b\r", b"\nc\n"])
    lines = read_lines(pipe)
    assert (next(lines), len(pipe.chunks)) == ("a", 2)
    assert (next(lines), len(pipe.chunks)) == ("b", 1)
    assert list(lines) == ["c"]


@pytest.mark.parametrize("chunks", [[b"?\n"], [b"?", b"\n"], [b"?\r"]])
def test_a_short_first_line_does_not_wait_for_more(chunks: list[bytes]) -> None:
    pipe = Pipe([*chunks, b"\xc3", b"\xa9\n"])
    lines = read_lines(pipe)

    assert (next(lines), len(pipe.chunks)) == ("?", 2)
    assert list(lines) == ["é"]


@pytest.mark.parametrize("end", [b"\n", b"\r\n", b"\r"])
def test_the_error_of_a_large_file_names_the_line(end: bytes) -> None:
    with pytest.raises(TextError, match="line 3: byte 0xF1 is not UTF-8"):
        list(decode_chunks([b"a=1" + end, b"b=2" + end + b"\xf1=3"]))


def test_an_encoding_has_the_meaning_that_python_gives_it() -> None:
    """A browser reads latin-1 as cp1252, and does not know cp437."""
    assert "".join(decode_chunks([b"a=\x80"], "latin-1")) == "a=\x80"
    assert "".join(decode_chunks([b"a=\x80"], "cp437")) == "a=Ç"


def test_a_legacy_code_page_is_rejected_and_never_guessed() -> None:
    """The error has the byte, and other lines are read.

    With `encoding` the text is readable.
    """
    data = TEXT.encode("cp1252")
    with pytest.raises(TextError, match="byte 0xF1 is not UTF-8"):
        decode(data)
    first, second, *others = lines_of(data, 7)
    assert isinstance(first, Undecodable) and isinstance(second, Undecodable)
    assert second.cause == "character 14 is not UTF-8 (byte 0xF1)"
    assert others == LINES[2:]
    assert lines_of(data, 7, "cp1252") == LINES
    assert lines_of(UNICODE["utf-16-le"], 7, "cp1252") == LINES


@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-16-be"])
def test_utf_16_without_a_mark_is_named(encoding: str) -> None:
    """The text is refused, unless the user gives the encoding."""
    data = TEXT.encode(encoding)
    for read in (decode, lambda data: lines_of(data, 1_000)):
        with pytest.raises(TextError, match="UTF-16 without a byte-order mark"):
            read(data)
    for wrong in ("cp1252", "utf-16"):
        with pytest.raises(TextError):
            list(decode_chunks([data], wrong))
    assert lines_of(data, 3, encoding) == LINES


@pytest.mark.parametrize("order", ["utf-32-le", "utf-32-be"])
@pytest.mark.parametrize("name", ["utf-32", "UTF32", "utf-32-le", "utf_32_be"])
@pytest.mark.parametrize("size", [1, 3, 1_000])
def test_utf_32_is_read_if_it_is_named(order: str, name: str, size: int) -> None:
    data = f"\ufeff{TEXT}".encode(order)

    assert lines_of(data, size, name) == LINES
    assert "".join(decode_chunks([data], name)) == "\n".join(LINES)


@pytest.mark.parametrize("data", [TEXT.encode("utf-32-be"), *list(UNICODE.values())[1:]])
def test_utf_32_needs_no_mark_and_yields_to_another(data: bytes) -> None:
    assert lines_of(data, 3, "utf-32-be") == LINES


def test_a_file_that_ends_within_a_character_is_damaged() -> None:
    """An incomplete character at the end is an error. It is not dropped."""
    with pytest.raises(TextError, match="byte 0x63 is not UTF-16"):
        decode(codecs.BOM_UTF16_LE + "a\nb".encode("utf-16-le") + b"c")
    assert lines_of(b"ab\nc\xc3", 2)[1] == Undecodable(
        "character 2 is not UTF-8 (byte 0xC3)", "c\udcc3"
    )


@pytest.mark.parametrize(
    ("name", "is_one"),
    [("cp1252", True), ("utf-16-le", True), ("UTF-32", True), ("hex", False), ("x\0", False)],
)
def test_names_of_encodings(name: str, is_one: bool) -> None:
    """Only encodings for text are accepted."""
    assert is_encoding(name) is is_one


@pytest.mark.parametrize(
    "text",
    ["a=h:1,b=h:2", " a = h:1 ,\r\nb=h:2,\n", "\ufeffa=h:1\xa0b=\xa0h:2", "a=h:1\rb=h:2,,"],
)
def test_a_pasted_list_is_split(text: str) -> None:
    """Commas, line ends and all kinds of spaces are separators. Empty parts are ignored."""
    assert split_list(text) == ["a=h:1", "b=h:2"]


@pytest.mark.parametrize(
    ("text", "found"),
    [
        ("submit read café", ""),
        ("submit\xa0read a", " (it contains a non-breaking space (U+00A0))"),
        ("\x1b[1;32mstatus\x1b[0m", " (it contains a colour code (escape sequence))"),
        ("\x1b[2Ja", " (it contains an escape sequence)"),
        ("w k “a b”", " (it contains a typographic quotation mark (U+201C)"),
        ("\u2066a", " (it contains left-to-right isolate (U+2066))"),
        ("a\udcf1", ""),
    ],
)
def test_characters_that_look_like_others_are_named(text: str, found: str) -> None:
    """An error names invisible and misleading characters, but no ordinary letters."""
    assert unusual_characters(text).startswith(found)
    assert bool(unusual_characters(text)) is bool(found)


def test_a_line_has_a_maximum_length(monkeypatch: pytest.MonkeyPatch) -> None:
    """One character more is refused, and so is a line without an end."""
    monkeypatch.setattr(user_text, "LINE_CHARACTERS_MAXIMUM", 100_000)
    assert len(list(read_lines(io.BytesIO(b"a" * 100_000 + b"\n" + b"b" * 100_000)))) == 2
    with pytest.raises(TextError, match="a line has more than 100,000 characters"):
        list(read_lines(io.BytesIO(b"a" * 100_001 + b"\nb")))
    with Path("/dev/zero").open("rb") as endless, pytest.raises(TextError, match="a line has more"):
        list(read_lines(endless, "latin-1"))
