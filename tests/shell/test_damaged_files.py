"""`import` names the cause of an error."""

import json
from itertools import permutations

import pytest

from raftudp_shell.running import staged_keys
from raftudp_shell.running.key_files.formats import read_keys
from tests.shell.key_files import KEYS, limit_entries, outcome, text_in


@pytest.mark.parametrize(
    ("text", "place", "cause"),
    [
        ('{"a":"1",\n}', "1, column 9", "remove this comma before '}'"),
        ('{"a":"1",' + "\n" * 200 + "}", "1, column 9", "remove this comma before '}'"),
        ('{"a":{"b":1,\n}}', "1, column 12", "remove this comma before '}'"),
        ('{"a":[1,\n]}', "1, column 8", "remove this comma before ']'"),
        ('[{"key":"a","flags":0,"value":""},\n]', "1, column 34", "remove this comma before ']'"),
        ('{"header":{},"kvs":[],\n}', "1, column 22", "remove this comma before '}'"),
        ('{"a":"1"};', "1, column 10", "unexpected ';' after the end"),
        ('{"a":"1"}\n}', "2, column 1", "unexpected '}' after the end"),
        ('{"a":"1"}\n; note', "2, column 1", "unexpected ';' after the end"),
        ('{"a":"1"},\n"b":"2"}', "1, column 10", "unexpected ',' after the end"),
        ('{"key":"a","value":""}\n"key":"b"}', "2, column 6", "unexpected ':' after the end"),
        ('[\n"key":"a","flags":0,"value":""}]', "2, column 6", "Expecting ','"),
        ('{"header":{},"kvs":[\n"key":"YQ=="}]}', "2, column 6", "Expecting ','"),
    ],
)
def test_a_fault_of_syntax_is_reported_where_it_is(
    monkeypatch: pytest.MonkeyPatch, text: str, place: str, cause: str
) -> None:
    """Not its consequence, such as an entry without "key" and "value"."""
    assert str(outcome([text])).startswith(f"line {place}: this is not JSON ({cause}")
    whole = outcome([text])
    limit_entries(monkeypatch, 80)
    assert outcome(text) == whole


@pytest.mark.parametrize("order", list(permutations(("header", "kvs", "count"))))
def test_the_fields_of_etcd_may_have_any_order(
    monkeypatch: pytest.MonkeyPatch, order: tuple[str, ...]
) -> None:
    """Wherever the text ends from which the format is recognised."""
    keys = dict(list(KEYS.items())[:9])
    answer = {**json.loads(text_in("etcd", keys)), "count": 9}
    text = json.dumps({field: answer[field] for field in order})
    for characters in range(80, len(text), 3):
        limit_entries(monkeypatch, characters)
        assert outcome(text) == keys


def test_the_name_kvs_alone_does_not_make_a_file_of_etcd(monkeypatch: pytest.MonkeyPatch) -> None:
    """The other keys would be left out in silence."""
    limit_entries(monkeypatch, 80)
    others = {f"k{number}": "" for number in range(99)}
    found = outcome(json.dumps({"kvs": [{"key": "YQ=="}], **others}))
    assert isinstance(found, dict) and len(found) == 100
    assert "--format etcd" in str(outcome(json.dumps({"kvs": [{"key": "YQ=="}] * 99, **others})))


def test_a_repeated_key_is_found_in_an_earlier_batch(monkeypatch: pytest.MonkeyPatch) -> None:
    """The last value counts, and only different values give a warning."""
    monkeypatch.setattr(staged_keys, "_BATCH_BYTES", 1_000)
    text = f"a=\nb=1\n{text_in('env', KEYS)}a=2\nb=1\n"
    with staged_keys.staged_keys(b"") as staged:
        (warning,) = read_keys([text], staged).warnings
        assert dict(row[:2] for row in staged.wanted()) == {b"a": b"2", b"b": b"1", **KEYS}
    assert warning.startswith("Warning: 'a': the file has different values")


def test_lines_after_a_large_object_are_not_taken_for_its_keys(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """They would become the two keys "key" and "value"."""
    limit_entries(monkeypatch, 80)
    error = outcome(text_in("json", KEYS) + text_in("jsonl", KEYS))
    assert str(error).startswith("line 103: more JSON follows")


@pytest.mark.parametrize(
    "fields",
    [
        {"key": "a", "value": "b"},
        {"header": {}, "kvs": [{"key": "YQ==", "value": "Yg=="}]},
        {"key": "eA==", "header": {}, "kvs": [{"key": "YQ==", "value": "Yg=="}]},
    ],
)
def test_other_fields_do_not_change_the_format(fields: dict[str, object]) -> None:
    """However many there are, and wherever they stand."""
    others = {f"k{number}": "" for number in range(1_001)}
    for document in (fields, fields | others, others | fields):
        assert outcome([json.dumps(document)]) == {b"a": b"b"}


def test_an_object_of_keys_may_follow_a_large_one(monkeypatch: pytest.MonkeyPatch) -> None:
    """0.6.0 reads such joined files."""
    limit_entries(monkeypatch, 80)
    assert outcome(text_in("json", KEYS) + '{"z": "1"}') == {**KEYS, b"z": b"1"}
