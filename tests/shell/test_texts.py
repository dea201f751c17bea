"""Stored text, as it is printed."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftudp_shell.parsing.arguments import CommandCall, parse
from raftudp_shell.parsing.command_table import command_tree
from raftudp_shell.parsing.texts import bytes_of, read_command, unescaped, visible


@pytest.mark.parametrize(
    "text",
    [
        *(
            "می\u200cخواهم",
            "👩\u200d💻",
            "❤️\u200d🔥",
            "क्\u200dष",
            "山田\u3000太郎",
            "5\xa0€",
            "12\u202f000",
        ),
        "\U0001f3f4\U000e0067\U000e0062\U000e0065\U000e006e\U000e0067\U000e007f",
    ],
)
def test_ordinary_text_is_printed_as_it_is(text: str) -> None:
    """Joiners belong to words and emoji, and other languages have other spaces."""
    assert visible(text) == text


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("a\u200cb", r"a\u200cb"),
        ("\u200dx", r"\u200dx"),
        ("\x1b[2J\x9b\u202e", r"\x1b[2J\u009b\u202e"),
        ("a\U000e0067", r"a\U000e0067"),
        ("\udcff\n", r"\xff\n"),
    ],
)
def test_what_nobody_sees_is_escaped(text: str, shown: str) -> None:
    """And what controls the terminal."""
    assert visible(text) == shown


@given(st.binary(max_size=20) | st.text(max_size=20).map(str.encode))
def test_the_command_that_reads_a_key_can_be_copied(key: bytes) -> None:
    """Whatever the key contains."""
    call = parse(command_tree(with_start=False), read_command(key))
    assert isinstance(call, CommandCall)
    assert list(map(bytes_of, call.values)) == [key]


@pytest.mark.parametrize("typed", ["\\", r"\d", r"\x1", r"\ud800", r"\Uffffffff"])
def test_other_escape_sequences_are_refused(typed: str) -> None:
    """Nothing is guessed."""
    with pytest.raises(ValueError, match="is not an escape sequence: known are"):
        unescaped(typed)
