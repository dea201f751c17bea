"""Mistakes with quotes are reported with the line that works."""

import pytest

from raftudp_shell.printing.command_results import ExitStatus
from tests.in_memory_cluster import one_replica
from tests.shell.clusters import values_of
from tests.shell.running import Captured, run


@pytest.mark.parametrize(
    ("line", "meant"),
    [
        ('put j "{"a": 1}"', '{"a": 1}'),
        ('put j "["a","b"]" --ttl 5', '["a","b"]'),
        ('put j "{"a": "b c"}"', '{"a": "b c"}'),
        ('put --ttl 5 j {"a":  "b"} --escapes', '{"a":  "b"}'),
        ("put j j j", "j j"),
        ("""submit transaction 'write j "{"a": 1}"'""", '{"a": 1}'),
        ('submit transaction "write j {"a":1}"', '{"a":1}'),
        ('submit transaction "delete a" "write j {"a": "b"}"', '{"a": "b"}'),
        ('put j "say "hi""', 'say "hi"'),
        ("put j '{'a': 1}'", "{'a': 1}"),
    ],
)
def test_the_advised_line_stores_what_was_meant(capsys: Captured, line: str, meant: str) -> None:
    cluster = one_replica()
    assert run(cluster, line) is ExitStatus.WRONG_USAGE
    assert not values_of(cluster)
    assert run(cluster, capsys.readouterr().err.splitlines()[-1]) is ExitStatus.DONE
    assert cluster.value(b"j").decode() == meant
    assert "quotes" not in capsys.readouterr().err


@pytest.mark.parametrize("word", [r"'it'\''s'", """'it'"'"'s'""", """"it'"s""", """'it'"'s\""""])
def test_the_usual_ways_to_join_parts_get_no_warning(capsys: Captured, word: str) -> None:
    cluster = one_replica()
    run(cluster, f"put j {word}")
    assert cluster.value(b"j") == b"it's" and not capsys.readouterr().err


@pytest.mark.parametrize(
    ("word", "stored"),
    [
        ("""'{"host": "'db1'"}'""", '{"host": "db1"}'),
        ("""'["'a'"]'""", '["a"]'),
        ('"["1"]"', "[1]"),
    ],
)
def test_parts_that_are_joined_into_json_are_stored(word: str, stored: str) -> None:
    cluster = one_replica()
    assert run(cluster, f"put j {word}") is ExitStatus.DONE
    assert cluster.value(b"j").decode() == stored
