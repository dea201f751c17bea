"""`get` indents JSON without changing what it says."""

import pytest

from raftudp_shell.printing.indented_json import indented_lines


def test_numbers_duplicate_keys_and_escapes_stay() -> None:
    assert indented_lines(rb'{"a":1.10, "a":[1e400,{}],"\u00e9":"\",{ \/"}') == [
        "{",
        '  "a": 1.10,',
        '  "a": [',
        "    1e400,",
        "    {}",
        "  ],",
        r'  "\u00e9": "\",{ \/"',
        "}",
    ]


@pytest.mark.parametrize("value", [b"{to:x}", b"[1] [2]", b"12", b"[" * 30 + b"]" * 30])
def test_other_values_are_not_indented(value: bytes) -> None:
    assert indented_lines(value) is None
