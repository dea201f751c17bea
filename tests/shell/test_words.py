"""Lines are split into words."""

import shlex

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftudp.limits import MIB
from raftudp_shell.parsing.words import open_quote, quoted, split

ALPHABET = "ab ?#\t'\"\\é"
LINES = st.text(alphabet=ALPHABET, max_size=20)
TEXTS = st.lists(st.text(alphabet=f"{ALPHABET}\n", max_size=8), max_size=4)


@pytest.mark.parametrize(
    "text",
    [
        *('{"debug":true,"level":3}', "C:\\temp\\new", r"^\d+\.\w*$", "it's", "a'b'c", "a\\\\b"),
        *("C:\\temp\\", 'say="hi"', "x\\'y", "\\\\host\\share", "\\"),
    ],
)
def test_a_word_without_quotes_is_what_was_typed(text: str) -> None:
    """JSON, Windows paths and regular expressions need no quotes."""
    assert [word.text for word in split(f"put k {text}").words] == ["put", "k", text]


@pytest.mark.parametrize(
    ("typed", "text"),
    [
        (r'"C:\temp\new"', r"C:\temp\new"),
        (r'"a \"b\" \\ c"', r'a "b" \ c'),
        (r"""'a "b" \n'""", r'a "b" \n'),
        (r"two\ words", "two words"),
        (r"\"quoted\"", '"quoted"'),
        (r"\'tis", "'tis"),
        ("""'it'"'"'s'""", "it's"),
        (r"'it'\''s'", "it's"),
        ('"a"b', "ab"),
        (r'"a"\d', r"a\d"),
    ],
)
def test_quotes_and_escaped_spaces(typed: str, text: str) -> None:
    """A word that begins with a quote is read as in a POSIX shell."""
    assert [word.text for word in split(f"put k {typed} x").words] == ["put", "k", text, "x"]


@given(TEXTS)
def test_every_text_can_be_one_word(texts: list[str]) -> None:
    """Quoted by the shell itself, or by `shlex.quote` in somebody's script."""
    for line in (" ".join(map(quoted, texts)), shlex.join(texts)):
        words, problem = split(line)
        assert problem is None
        assert [word.text for word in words] == texts


@given(st.lists(LINES, min_size=1, max_size=4))
def test_an_open_quote_is_found_line_by_line(lines: list[str]) -> None:
    """As in the whole text, up to the first line that ends without one."""
    quote = None
    for count, line in enumerate(lines, 1):
        quote = open_quote(line, quote)
        assert (split("\n".join(lines[:count])).problem is not None) == (quote is not None)
        if quote is None:
            break


@given(LINES)
def test_a_word_knows_where_it_was_typed(line: str) -> None:
    """`raw` is the piece of the line at `start`, so that it can be replaced there."""
    for word in split(line).words:
        assert word.raw
        assert line[word.start : word.start + len(word.raw)] == word.raw


@pytest.mark.parametrize(
    ("line", "text", "problem"),
    [
        ('write "two wo', "two wo", 'the quote " is not closed'),
        ("write 'two wo", "two wo", "the quote ' is not closed"),
        ("write \"it's", "it's", 'the quote " is not closed'),
        ('write "two\\', "two", 'the quote " is not closed'),
    ],
)
def test_an_unfinished_word_is_kept_and_its_problem_named(
    line: str, text: str, problem: str
) -> None:
    """So it can be completed, and the error says which quote is open."""
    words = split(line)
    assert words.words[-1].text == text
    assert words.problem is not None
    assert words.problem.startswith(problem)


def test_a_long_value_in_quotes_is_read_in_one_go() -> None:
    """One letter at a time would take longer than the time limit of a test."""
    (_, value), problem = split(f'write "{"a b " * MIB}"')
    assert problem is None
    assert len(value.text) == 4 * MIB
