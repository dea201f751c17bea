"""The table of keys and values."""

from textwrap import dedent

import pytest

from raftudp_shell.printing.command_results import TableLayout
from raftudp_shell.printing.item_table import ItemRow, table_texts


def shown(width: int, *rows: ItemRow) -> str:
    """The table on a terminal of this width."""
    return "".join(table_texts(("KEY", "VALUE", "REVISION"), rows, TableLayout(width)))


def test_columns_are_as_wide_as_they_need() -> None:
    """Also with letters that are two columns wide. Revisions are aligned to the right."""
    assert shown(80, ("a", "1", "7"), ("鍵", "value", "1234567890")) == dedent("""\
        KEY  VALUE    REVISION
        a    1               7
        鍵   value  1234567890
    """)


@pytest.mark.parametrize(
    ("row", "lines"),
    [
        (
            ("k", "a value that is long", "5"),
            ["k    a value that is          5", "     long"],
        ),
        (
            ("a-very-long-key-of-some-kind", "v", "5"),
            ["a-very-long-ke  v             5", "y-of-some-kind"],
        ),
        (
            ("long-key-of-mine", "long-value-of-mine", "5"),
            ["long-key-  long-value         5", "of-mine    -of-mine"],
        ),
    ],
)
def test_what_does_not_fit_is_folded(row: ItemRow, lines: list[str]) -> None:
    """The narrower column keeps its width, and no text is lost."""
    assert shown(31, row).splitlines()[1:] == lines


def test_a_long_table_has_one_line_for_each_row() -> None:
    """So a store with many keys is shown within seconds."""
    rows = [(f"key-{number:06}", "value", str(number)) for number in range(10_000)]
    lines = shown(80, *rows).splitlines()
    assert len(lines) == 10_001
    assert lines[-1].split() == ["key-009999", "value", "9999"]
