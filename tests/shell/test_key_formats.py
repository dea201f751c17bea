"""The formats of `export` and `import`."""

import bz2
import gzip
import json
import lzma
import os
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from raftudp import Client
from raftudp.common.user_text import decode_chunks
from raftudp.core.store.keys.items import Item
from raftudp.errors import NoAnswer
from raftudp.limits import LOCK_PREFIX, VALUE_BYTES_MAXIMUM
from raftudp_shell.running.commands import import_
from raftudp_shell.running.key_files.formats import (
    FORMATS,
    IMPORT_FORMATS,
    check_format,
    lines_in,
    read_keys,
)
from tests.in_memory_cluster import one_replica
from tests.shell.clusters import values_of, with_keys
from tests.shell.key_files import BYTES, SYNTAX
from tests.shell.running import Captured, failing, run, short_pages


class Found(NamedTuple):
    values: dict[bytes, bytes]
    warnings: list[str]


def read(text: str, name: str | None = None) -> Found:
    values: dict[bytes, bytes] = {}
    file_format = check_format(name, IMPORT_FORMATS)
    return Found(values, read_keys(decode_chunks([text.encode()]), values, file_format).warnings)


def encoded(keys: dict[str, str]) -> dict[bytes, bytes]:
    return {key.encode(): value.encode() for key, value in keys.items()}


@pytest.mark.parametrize("name", FORMATS)
@given(st.dictionaries(BYTES, BYTES, max_size=4))
@example({b"key": b"a", b"value": b"b"})
@example({b"a": b"C:\repo", b"b": b".\tx\r", b"c": b"\\host\nx\r", b"d": b"u:\t\xff"})
@example({b"flags": b"0", b"key": b"a", b"value": b"ZGI="})
@example({b"key": b"a", b"value": b"b", b"z": b"c"})
@example({b"header": b"\xff", b"kvs": b"[]", b"base64": b'{"base64": ""}', b"export": b"a"})
def test_any_keys_come_back(name: str, keys: dict[bytes, bytes]) -> None:
    """The format need not be named."""
    text = "".join(lines_in(name, (Item(*pair, 1) for pair in keys.items())))
    assert read(text.encode().decode()).values == read(text, name).values == keys


@pytest.mark.parametrize(
    ("text", "keys"),
    [
        ("# c\n\n export A = 1 # c\nB=\nC=f a=b", {"A": "1", "B": "", "C": "f a=b"}),
        ("A='x\n#y\\n' # c\rB=\"\\n$A\"\r", {"A": "x\n#y\\n", "B": "\n$A"}),
        ("A=1\n\ufeffB=2\n\ufeff# c\n\ufeff\n", {"A": "1", "B": "2"}),
        ('{"key":"a","value":"1"}\n\ufeff{"key":"b","value":"\ufeff"}', {"a": "1", "b": "\ufeff"}),
        ('{"key": "a", "value": "1"}', {"a": "1"}),
        ('{\n  "key": "a",\n  "value": "1"\n}\n', {"a": "1"}),
        ('{"a": 1.10, "b": {"c": [true, 1e3, "é"]}}', {"a": "1.10", "b": '{"c":[true,1e3,"é"]}'}),
        ('[\n\t{\n\t\t"key": "a/",\n\t\t"flags": 0,\n\t\t"value": "MQ=="\n\t}\n]', {"a/": "1"}),
        ('{"header":{"revision":2},"kvs":[{"key":"YQ==","version":1}],"count":1}', {"a": ""}),
        ('{"header":{"cluster_id":1,"member_id":2,"revision":1,"raft_term":2}}', {}),
        (
            '{"key":"a","flags":0,"value":"ZGI="}\n{"key":"b/","flags":0,"value":null}',
            {"a": "db", "b/": ""},
        ),
        ('{\n "key": "a",\n "flags": 0,\n "value": "ZGI="\n}', {"a": "db"}),
        ('[{"key": "a", "flags": "0", "value": "ZGI="}]', {"a": "db"}),
        ('[{"LockIndex": 0, "Key": "a", "Flags": 0, "Value": "ZGI="}]', {"a": "db"}),
        ('{"key":"YQ==","create_revision":2,"mod_revision":2,"value":"ZGI="}', {"a": "db"}),
    ],
)
def test_files_of_other_programs(text: str, keys: dict[str, str]) -> None:
    """Numbers keep their digits, and variables are not replaced."""
    assert read(text).values == encoded(keys)


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("A=1\nB='x\n", "line 2, key 'B': the quote ' is not closed"),
        ('A="x"y', "line 1, key 'A': .* text follows it"),
        ('A="C:\\temp\\"', "path that ends in a backslash"),
        ("A=1\nKEY=-----BEGIN\nabc+/\n", "line 3: .* several lines needs quotes"),
        ("host\n\nport\n", "line 1: NAME=VALUE is expected"),
        ("# settings\ndb:\n  host: x\n", "line 2: this looks like YAML"),
        ("---\na: 1\n", "line 1: this looks like YAML"),
        ("key,value\na,1\n", "line 1: this looks like CSV"),
        ('"key";"value"\n', "line 1: this looks like CSV"),
        ("[db]\nhost=x\n", "line 1: this looks like INI"),
        ("a=1\n[db.main]\nhost=x\n", "line 2: this looks like INI"),
        ('<?xml version="1.0"?>', "line 1: this looks like XML"),
        ("```env\nA=1\n```", "line 1: this is a code fence"),
        ('// note\n{"a": "1"}', "line 1: this looks like JSON with comments"),
        ('{\n  // note\n  "a": "1"}', "line 2, column 3: .*remove this comment"),
        ('{"a": "1" /* note */}', "line 1, column 11: .*remove this comment"),
        ('{"a": {\n# note\n"b": 1}}', "line 2, column 1: .*remove this comment"),
        ('{"a": "1"}\n// note', "line 2, column 1: .*remove this comment"),
        ('{"a": "//", b: 1}', "Expecting property name"),
        ('{"key": "a", "value": "1"}\n{"key": ', "line 2, column 9"),
        ('{\n "a": {"b": [1]},\n "b": null\n}', "line 3, key 'b': the value is null"),
        ('{"key": "a", "value": "1"}\n\n{"key": "b"}', "line 3, key 'b': an object with"),
        ('{"header": {},\n"kvs": [\n{"key": "YQ==", "value": "?"}]}', "line 3, key 'a': .*base64"),
        ('[{"key": "a", "value": "true"}]', '"flags" .* --format consul.* --format jsonl'),
        ('{"a": "\\ud83d"}', "line 1, key 'a': .*ud83d' is only half"),
        ('[{"key": "a", "flags": 0, "value": "?"}]', "line 1, key 'a': the value is not base64"),
        pytest.param("[" * 1_000_000, "nested too deeply", id="deep"),
    ],
)
def test_an_error_names_the_place(text: str, error: str) -> None:
    """And what is wrong there."""
    with pytest.raises(ValueError, match=error):
        read(text)


@pytest.mark.parametrize(("name", "value"), [("consul", b"db"), ("jsonl", b"ZGI=")])
def test_the_user_says_whether_a_list_has_base64(name: str, value: bytes) -> None:
    """Both options that the error advises work."""
    assert read('[{"key": "a", "value": "ZGI="}]', name).values == {b"a": value}


@pytest.mark.parametrize(
    ("text", "keys", "warning"),
    [
        ("A='it\\'s'\nB='x'", {"A": "it's", "B": "x"}, ""),
        ("A='it'\\''s'\nB='it'\"'\"'s'", {"A": "it's", "B": "it's"}, ""),
        ("A='C:\\temp\\'\nB='\\\\host'", {"A": "C:\\temp\\", "B": "\\\\host"}, ""),
        ("A=-Da=1 \\\n  -Db=2\nB=x:\\\ny", {"A": "-Da=1   -Db=2", "B": "x:y"}, ""),
        ('A="one \\\ntwo"', {"A": "one two"}, ""),
        ("A=1 # see C:\\\n  B=C:\\\n", {"A": "1", "B": "C:\\"}, ""),
        ('; note\ndeclare -x A="1"\nB=2\nexport B', {"A": "1", "B": "2"}, ""),
        ("A=`x\nB=pa$word", {"A": "`x", "B": "pa$word"}, "'B': the value is stored as"),
        ("A=$2y$10$abcdef", {"A": "$2y$10$abcdef"}, "'A': the value is stored as"),
        ("A=C:\\temp\\\nB=1", {"A": "C:\\temp\\", "B": "1"}, "'A': the backslash at the end"),
        ("A=#1d4e89\nB=#fff # white", {"A": "#1d4e89", "B": "#fff"}, "'A', 'B': the # is kept"),
        ("A=https://a.org/b#main", {"A": "https://a.org/b#main"}, "'A': the # is kept"),
        ("A=1\nDEBUG\n", {"A": "1"}, "'DEBUG': left out"),
        ("A=${HOST}:80\nB='${HOST}'", {"A": "${HOST}:80", "B": "${HOST}"}, "'A': the value is"),
        ("A=1\nA=2\nB=1\nB=1", {"A": "2", "B": "1"}, "'A': the file has different values"),
        ('{"key":"a","value":"1","region":"eu"}', {"a": "1"}, "'region': not imported"),
        ('[{"key":"a","flags":7,"value":""}]', {"a": ""}, "'a': the flags of Consul"),
        ("A=1\nB\nC\nD\nE\nF", {"A": "1"}, "'B', 'C', 'D' and 2 more: left out"),
    ],
)
def test_a_file_is_read_as_it_was_meant_or_with_a_warning(
    text: str, keys: dict[str, str], warning: str
) -> None:
    """A warning names the key. A file that all programs read in one way has none."""
    found = read(text)
    assert found.values == encoded(keys)
    assert len(found.warnings) == bool(warning)
    assert all(line.startswith(f"Warning: {warning}") for line in found.warnings)


@pytest.mark.parametrize(
    ("written", "cause"),
    [
        ("$$2y$$10$$abcdef", "$$"),
        ('"pa$$word"', "$$"),
        (r'"a\\$$"', "$$"),
        ("see issue#7", "#"),
        ("#fill in", "#"),
        (r"a\#b", "without quotes"),
        ("`hostname`", "backticks"),
        ("`x\nC=y`", "backticks"),
        (r"$'x\n'", "$'...'"),
        (r"https\://example.com", "without quotes"),
        (r"M\u00fcller", "without quotes"),
        (r"Secret\!23", "without quotes"),
        (r"C\:\\temp", "without quotes"),
        (r"$HOME/My\ Files", "without quotes"),
        (r'"C:\temp\new"', "in double quotes"),
        (r'"C:\repos"', "in double quotes"),
        (r'".\node_modules"', "in double quotes"),
        (r'"C:\Users\bob"', "in double quotes"),
        (r'"C:\x64"', "in double quotes"),
        (r'"\\host\share"', "in double quotes"),
        (r'"\bword\b"', "in double quotes"),
        (r'"^\d+\t"', "in double quotes"),
        (r'"a\0101"', "in double quotes"),
        (r'"it\'s"', "in double quotes"),
        (r'"M\u00fcller"', "in double quotes"),
        (r"'it\'s a\\b'", "python-dotenv"),
    ],
)
def test_an_ambiguous_value_is_refused(written: str, cause: str) -> None:
    """The error names the key, the cause and the quotes, but not the value, which may be secret."""
    with pytest.raises(ValueError, match=r"^'A': ") as refusal:
        read(f"B=1\nA={written}\n")

    message = str(refusal.value)
    assert cause in message
    assert "single quotes" in message
    assert written not in message


@pytest.mark.parametrize(
    ("written", "value"),
    [
        ("'pa$$word'", "pa$$word"),
        (r'"pa\$\$word"', "pa$$word"),
        (r'"a\$$"', "a$$"),
        ("5 # in $$, see #1", "5"),
        (" # fill in", ""),
        ('"#fff"', "#fff"),
        (r"'C:\temp\new'", r"C:\temp\new"),
        (r'"C:\\temp\\new"', r"C:\temp\new"),
        (r'"C:\Users\Me"', r"C:\Users\Me"),
        (r'"^\d+\.\w$"', r"^\d+\.\w$"),
        (r'"{\"a\": 1}"', '{"a": 1}'),
        (r'"-----BEGIN KEY-----\nabc+/\n"', "-----BEGIN KEY-----\nabc+/\n"),
        (r'"a:\n  b: 1\nc: 2"', "a:\n  b: 1\nc: 2"),
        (r'"a:\r\n  b: 1"', "a:\r\n  b: 1"),
        (r'"u:\t\x00"', "u:\t\0"),
        (r'"\r\u200b\U0001fae8"', "\r\u200b\U0001fae8"),
    ],
)
def test_a_value_whose_spelling_shows_its_meaning_is_read(written: str, value: str) -> None:
    """The last ones are from exports, whose Python may not have known the newest characters."""
    assert read(f"A={written}\n") == (encoded({"A": value}), [])


def test_a_refusal_names_several_keys_and_writes_nothing(tmp_path: Path, capsys: Captured) -> None:
    file = tmp_path / "f"
    file.write_text("HASH=$$2y$$10\nPORT=80\nPASSWORD=\"pa$$word\"\nCOLOUR=#f f\nEXACT='a$$b'\n")
    cluster = one_replica()

    assert run(cluster, f"import '{file}' --yes") == 1

    error = capsys.readouterr().err
    assert "'HASH', 'PASSWORD': Compose reads $$" in error
    assert "'COLOUR': Node" in error
    assert "EXACT" not in error
    assert not values_of(cluster)


@pytest.mark.parametrize(
    "value",
    [
        r"HOST\NAME",
        r"^(a|b)\.example\.com$",
        r"C:\$Recycle.Bin\uface",
        r"-Dhome=C:\temp\ -Dx",
        r"\\host\$share",
        r"a\\:b",
    ],
)
def test_an_unquoted_path_or_pattern_keeps_its_backslashes(value: str) -> None:
    assert read(f"A={value}\n") == (encoded({"A": value}), [])


@pytest.mark.parametrize(
    "states",
    [
        {"a": "new", **dict.fromkeys("bcdefghi", "changed"), "j": "same", "k": "new"},
        {"a": "same"},
    ],
)
def test_a_dry_run_lists_each_key(tmp_path: Path, capsys: Captured, states: dict[str, str]) -> None:
    """The list is sorted, and leaves out locks as the import does."""
    present = {"changed": b"old", "same": b"1"}
    values = {key.encode(): present[state] for key, state in states.items() if state != "new"}
    cluster = with_keys(values)
    file = tmp_path / "f"
    file.write_text(json.dumps(dict.fromkeys([*reversed(states), f"{LOCK_PREFIX.decode()}a"], "1")))

    assert run(cluster, f"import '{file}' --dry-run") == 0
    *lines, _ = capsys.readouterr().out.split("\n", len(states))
    assert [line.split() for line in lines] == [[state, key] for key, state in states.items()]

    assert run(cluster, f"import '{file}' --dry-run --json") == 0
    result = json.loads(capsys.readouterr().out)
    assert result["items"] == [{"key": key, "state": state} for key, state in states.items()]
    assert (result["unchanged"], result["outcome"]) == (1, "not done")
    assert values_of(cluster) == values


def test_an_env_file_of_version_0_4_is_read_as_before() -> None:
    """That version wrote escape sequences in double quotes."""
    lines = (
        r'PEM="a\nb\tc"',
        r'WIN="C:\\temp\\new\\"',
        r'"a\x00"="\$A \`b\` \"\xff"',
        "'a b'='$A'",
    )
    found = read("\n".join(lines))
    assert not found.warnings
    assert found.values == {
        b"PEM": b"a\nb\tc",
        b"WIN": b"C:\\temp\\new\\",
        b"a\0": b'$A `b` "\xff',
        b"a b": b"$A",
    }


@given(SYNTAX, st.sampled_from([None, *FORMATS, "properties"]))
def test_any_text_is_read_or_refused(text: str, name: str | None) -> None:
    """No text raises another error."""
    with suppress(ValueError):
        read(text, name)


@pytest.mark.parametrize(("text", "status"), [("a=12", 0), ("a=123", 1)])
def test_the_size_of_a_file_is_limited(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, text: str, status: int
) -> None:
    """A larger file is refused, and not cut."""
    monkeypatch.setattr(import_, "IMPORT_BYTES_MAXIMUM", 4)
    (tmp_path / "f").write_text(text)
    assert run(one_replica(), f"import '{tmp_path}/f' --dry-run") == status


def test_a_file_name_in_place_of_a_prefix_is_noticed(capsys: Captured) -> None:
    """Without the note, the user would believe that the keys were saved."""
    assert run(one_replica(), "export keys.json") == 0
    out, err = capsys.readouterr()
    assert not out and "No key begins with 'keys.json'" in err


def test_a_backup_is_not_imported(tmp_path: Path, capsys: Captured) -> None:
    """The error names the right command, and no encoding."""
    (tmp_path / "f").write_bytes(b'{"raftudp_backup": 1}\n\xa6')
    assert run(one_replica(), f"import '{tmp_path}/f'") == 1
    assert "raftudp restore" in capsys.readouterr().err


@pytest.mark.parametrize("options", ["", "--encoding latin-1"])
@pytest.mark.parametrize(
    ("data", "cause"),
    [
        (b"REDIS0011\xfa\x09redis-ver", "it is a dump of Redis"),
        (gzip.compress(b"a=1", mtime=0), "unpack it first with `gunzip`"),
        (bz2.compress(b"a=1"), "unpack it first with `bunzip2`"),
        (lzma.compress(b"a=1"), "unpack it first with `unxz`"),
        (b"\x28\xb5\x2f\xfd\x20", "unpack it first with `unzstd`"),
        (b"PK\x03\x04\x14\x00", "it is a ZIP archive"),
        (bytes(16) + b"\xed\xda\x0c\xed", "snapshot of etcd; load it with `raftudp restore`"),
    ],
    ids=["redis", "gzip", "bzip2", "xz", "zstd", "zip", "etcd"],
)
def test_a_binary_format_is_named(
    idle: Client, tmp_path: Path, capsys: Captured, data: bytes, cause: str, options: str
) -> None:
    (tmp_path / "f").write_bytes(data)

    assert run(idle, f"import '{tmp_path}/f' {options}") == 1

    error = capsys.readouterr().err
    assert cause in error
    assert "--encoding" not in error


@pytest.mark.parametrize(
    ("data", "is_text"), [(b"REDIS0011=M\xfcller", True), (b"SQLite\0\0\0\0\xff", False)]
)
def test_an_encoding_is_advised_only_for_text(
    tmp_path: Path, capsys: Captured, data: bytes, is_text: bool
) -> None:
    (tmp_path / "f").write_bytes(data)

    assert run(one_replica(), f"import '{tmp_path}/f'") == 1

    error = capsys.readouterr().err
    assert ("--encoding cp1252" in error) == is_text
    assert ("binary data" in error) != is_text


@pytest.mark.parametrize("more", ["true", "false"])
def test_an_incomplete_file_of_etcd_is_reported(
    tmp_path: Path, capsys: Captured, more: str
) -> None:
    """It is not refused, because a large store can be moved in parts."""
    (tmp_path / "f").write_text(f'{{"header": {{}}, "kvs": [{{"key": "YQ=="}}], "more": {more}}}')
    assert run(one_replica(), f"import '{tmp_path}/f' --dry-run") == 0
    assert ("etcd left out keys" in capsys.readouterr().err) == (more == "true")


@pytest.mark.parametrize(("text", "status"), [("", 1), ("\ufeff \n", 1), ("{}", 0), ("# none", 0)])
def test_an_empty_pipe_is_an_error(text: str, status: int) -> None:
    """Otherwise `failed-command | raftudp import -` would succeed."""
    reading, writing = os.pipe()
    with os.fdopen(reading), os.fdopen(writing, "wb") as pipe:
        pipe.write(text.encode())
        pipe.close()
        assert run(one_replica(), f"import /dev/fd/{reading} --yes") == status


@pytest.mark.parametrize("name", FORMATS)
def test_the_export_of_no_keys_can_be_imported(tmp_path: Path, capsys: Captured, name: str) -> None:
    """A script that saves and loads keys works on an empty store too. An empty file is named."""
    file = tmp_path / "f"
    assert run(one_replica(), f"export --format {name} --file '{file}'") == 0
    assert run(one_replica(), f"import '{file}' --yes") == 0
    assert ("is empty" in capsys.readouterr().err) == (not file.read_bytes())


def test_keys_without_values_from_etcd_empty_no_value(tmp_path: Path, capsys: Captured) -> None:
    """`etcdctl get --keys-only` writes the same as for empty values. New keys get a warning."""
    (tmp_path / "f").write_text('{"header": {}, "kvs": [{"key": "YQ==", "version": 1}]}')
    assert run(with_keys({b"a": b"1"}), f"import '{tmp_path}/f' --yes") == 1
    assert "would empty 1 key, such as 'a'" in capsys.readouterr().err
    assert run(one_replica(), f"import '{tmp_path}/f' --dry-run") == 0
    assert "--keys-only" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("name", "start"),
    [
        *((name, "A=1") for name in (".env", ".env.local", "prod.env", "PROD.ENV", "a.env.bak")),
        *((name, '{\n  "A"') for name in ("keys.json", "env.json", "keys.json.old")),
        *((name, '{"key"') for name in ("keys", "environment.txt", "keys.yaml")),
    ],
)
def test_the_name_of_a_file_chooses_the_format(
    tmp_path: Path, capsys: Captured, name: str, start: str
) -> None:
    """A name that promises a format that is not written gets a warning."""
    assert run(with_keys({b"A": b"1"}), f"export --file '{tmp_path / name}'") == 0
    assert (tmp_path / name).read_text().startswith(start)
    assert ("has JSON lines" in capsys.readouterr().err) == name.endswith(".yaml")


def test_export_without_the_prefix(capsys: Captured) -> None:
    """It undoes `import --prefix`. With the prefix, the names are no names of variables."""
    cluster = with_keys({b"app/": b"", b"app/A": b"1", b"b": b"2"})
    assert run(cluster, "export app/ --format env --strip-prefix") == 0
    out, err = capsys.readouterr()
    assert out == "A=1\n" and err.startswith("Warning: 'app/': left out")
    assert run(cluster, "export app/ --format env") == 0
    assert "'app/', 'app/A': other programs skip or refuse" in capsys.readouterr().err
    assert run(cluster, "export app --strip-prefix") == 0
    assert "Warning: the names begin with /. To remove it too" in capsys.readouterr().err
    assert run(cluster, "export --strip-prefix") == 2


@pytest.mark.parametrize(
    ("option", "advice"),
    [("", "run `export PREFIX --strip-prefix`."), ("--strip-prefix", "or use --format json.")],
)
def test_the_advice_for_a_nested_key_is_not_the_given_option(
    capsys: Captured, option: str, advice: str
) -> None:
    cluster = with_keys({b"app/db/HOST": b"1"})

    assert run(cluster, f"export app/ --format env {option}") == 0

    warnings = capsys.readouterr().err
    assert advice in warnings
    assert ("--strip-prefix" in warnings) == (not option)


@pytest.mark.parametrize(
    ("name", "error"), [(".", "is not a regular file"), ("no/f.json", "can't be written (No such")]
)
def test_an_export_needs_a_place(tmp_path: Path, capsys: Captured, name: str, error: str) -> None:
    """It leaves no file behind."""
    assert run(one_replica(), f"export --file {tmp_path / name} --yes") == 1
    assert error in capsys.readouterr().err and not any(tmp_path.iterdir())


def test_an_export_that_breaks_off_keeps_the_old_file(tmp_path: Path, capsys: Captured) -> None:
    """The error is that of the cluster."""
    file = tmp_path / "f.json"
    file.write_text("old")
    cluster = with_keys({b"a": b"1", b"b": b"2"})
    with short_pages(1, then=NoAnswer("nobody leads", "no-leader")):
        assert run(cluster, f"export --file {file} --yes") == 1
    assert capsys.readouterr().err == "line 1: nobody leads\n"
    assert [one.read_text() for one in tmp_path.iterdir()] == ["old"]


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("[]", "the format json is one object"),
        (json.dumps({"a": "v" * (VALUE_BYTES_MAXIMUM + 1)}), "the value has 1,572,865 bytes"),
    ],
    ids=["list", "large value"],
)
def test_a_file_that_does_not_fit_is_refused(
    tmp_path: Path, capsys: Captured, text: str, error: str
) -> None:
    """The error says what is expected."""
    file = tmp_path / "f"
    file.write_text(text)
    assert run(one_replica(), f"import {file} --format json --yes") == 1
    assert error in capsys.readouterr().err


def test_an_interrupted_import_is_checked_by_a_dry_run(
    tmp_path: Path, capsys: Captured, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The command has the same options, and can be run as it is."""
    monkeypatch.chdir(tmp_path)
    Path("a file").write_text("k=1")
    for more in ("--yes", "--dry-run"):
        with failing(KeyboardInterrupt(), "read_page"):
            run(one_replica(), f"import 'a file' --prefix 'my app/' {more}")
        check = capsys.readouterr().err.partition("To check, run: ")[2].strip()
        assert run(one_replica(), check) == 0
        assert "would change this cluster:\n- add 1 key: my app/k" in capsys.readouterr().out


@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-16-be"])
@pytest.mark.parametrize("text", ["a=1\n", "ключ=1", "ин=1"])
def test_utf_16_without_a_mark_gives_no_key(text: str, encoding: str) -> None:
    values: dict[bytes, bytes] = {}

    with pytest.raises(ValueError, match="UTF-16"):
        read_keys(decode_chunks([text.encode(encoding)]), values, None)

    assert values == {}
