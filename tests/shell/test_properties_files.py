"""`import` of Java's `.properties` files."""

import subprocess
import sys
from pathlib import Path

import pytest

from raftudp_shell.running.key_files.format_names import FileFormat
from raftudp_shell.running.key_files.formats import read_keys
from tests.in_memory_cluster import one_replica
from tests.shell.clusters import values_of, with_keys
from tests.shell.key_files import limit_entries, text_in
from tests.shell.running import Captured, run

SHOP = r"""digits=\\d+
folder=C:\\shop\\data
subject=Order #7 has left
hosts=one,\
    two
!old=1
# note=1
mirror=https\://example.org/tool.zip
single=\d
city : M\u00fcnchen \ud83d\ude00
two\ words are here
price=5 €
alone
"""
SHOP_VALUES = {
    b"digits": rb"\d+",
    b"folder": rb"C:\shop\data",
    b"subject": b"Order #7 has left",
    b"hosts": b"one,two",
    b"mirror": b"https://example.org/tool.zip",
    b"single": b"d",
    b"city": "München 😀".encode(),
    b"two words": b"are here",
    b"price": "5 €".encode(),
    b"alone": b"",
}


def check_import(
    capsys: Captured, file: Path, expected: dict[bytes, bytes], options: str = ""
) -> str:
    """Assert that `import` finds exactly the expected keys and values. Returns its warnings."""
    cluster = with_keys(expected)

    assert run(cluster, f"import '{file}' --dry-run {options}") == 0

    out, err = capsys.readouterr()
    assert f"nothing to import: {file} has {len(expected)} key" in out
    return err


@pytest.mark.parametrize("line_end", ["\n", "\r\n"])
@pytest.mark.parametrize(
    ("name", "options"),
    [("shop.properties", ""), ("SHOP.PROPERTIES", ""), ("shop.env", "--format properties")],
)
def test_a_file_is_read_by_javas_rules(
    tmp_path: Path, capsys: Captured, name: str, options: str, line_end: str
) -> None:
    file = tmp_path / name
    file.write_text(SHOP, newline=line_end)

    assert not check_import(capsys, file, SHOP_VALUES, options)


@pytest.mark.parametrize(
    ("options", "value", "warns"),
    [
        ("", b'"fresh"', True),
        ("--format properties", b'"fresh"', False),
        ("--format env", b"fresh", False),
    ],
)
def test_quotes_stay_with_a_warning_unless_the_format_is_given(
    tmp_path: Path, capsys: Captured, options: str, value: bytes, warns: bool
) -> None:
    """The file may be from `export --format env`."""
    file = tmp_path / "a.properties"
    file.write_text('motto="fresh"')

    warnings = check_import(capsys, file, {b"motto": value}, options)

    assert ("'motto': the quotes stay" in warnings) == warns


@pytest.mark.parametrize(
    ("text", "values"), [("export A=1", {b"export": b"A=1"}), ("[shop]", {b"[shop]": b""})]
)
def test_the_syntax_of_other_formats_gets_a_warning(
    tmp_path: Path, capsys: Captured, text: str, values: dict[bytes, bytes]
) -> None:
    file = tmp_path / "a.properties"
    file.write_text(text)

    assert "this is a key, as in Java" in check_import(capsys, file, values)
    assert not check_import(capsys, file, values, "--format properties")


def test_xml_is_refused(tmp_path: Path, capsys: Captured) -> None:
    file = tmp_path / "a.properties"
    file.write_text('<?xml version="1.0"?>\n<properties><entry key="a">1</entry></properties>')

    assert run(one_replica(), f"import '{file}' --dry-run") != 0

    assert "looks like XML" in capsys.readouterr().err


@pytest.mark.parametrize("name", ["jsonl", "json", "consul", "etcd"])
def test_an_export_under_that_name_is_read_as_json(
    tmp_path: Path, capsys: Captured, name: str
) -> None:
    file = tmp_path / "a.properties"
    file.write_text(text_in(name, SHOP_VALUES))

    assert not check_import(capsys, file, SHOP_VALUES)


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("a=1,\\\n 2\n\nb=C:\\users", r"line 4: \u needs four hexadecimal digits"),
        ("# note\na=\\udcff", r"line 2, key 'a': '\udcff' is only half of a character"),
        ("a=1\n=2", "line 2, key '': the key is empty"),
    ],
)
def test_an_error_names_the_line(tmp_path: Path, capsys: Captured, text: str, error: str) -> None:
    (tmp_path / "a.properties").write_text(text)
    cluster = one_replica()

    assert run(cluster, f"import '{tmp_path}/a.properties' --yes") == 1

    assert error in capsys.readouterr().err
    assert not values_of(cluster)


@pytest.mark.parametrize("entry", ["a=" + "x" * 300, "a=" + "x\\\n" * 100])
def test_only_the_size_of_an_entry_is_limited(monkeypatch: pytest.MonkeyPatch, entry: str) -> None:
    limit_entries(monkeypatch, 100)
    values: dict[bytes, bytes] = {}

    with pytest.raises(ValueError, match="line 131: this entry has more than 100 characters"):
        read_keys(SHOP * 10 + entry, values, FileFormat.PROPERTIES)

    assert values == SHOP_VALUES


def test_the_env_reader_names_the_option(tmp_path: Path, capsys: Captured) -> None:
    (tmp_path / "shop").write_text(r"mirror=https\://example.org")

    assert run(one_replica(), f"import '{tmp_path}/shop' --yes") == 1
    assert "add --format properties" in capsys.readouterr().err


def test_export_does_not_write_the_format(capsys: Captured) -> None:
    assert run(one_replica(), "export --format properties") == 2
    assert "one of jsonl, json, env, consul, etcd, not" in capsys.readouterr().err


def test_other_formats_do_not_load_the_library() -> None:
    program = """
import sys
from raftudp_shell.running.commands.import_ import read_keys
read_keys(["a=1"], {})
assert "javaproperties" not in sys.modules
"""
    subprocess.run([sys.executable, "-c", program], check=True)


AMBIGUOUS = [
    "shop.accent = #1d4e89",
    "shop.subject = Order #7 has left",
    "shop.colours=#fff\t#000",
    "shop-hosts = one,\\\n    two",
    "shop.colours = red,\\\n    #000",
    r"shop.zip=\\d{5}",
    r"shop.footer=Thank you\nThe shop",
    r"shop.folder=C:\\shop",
    "shop.hosts=one,\\\ntwo=2",
    r"shop\:name=1",
    r"shop\=name=1",
    "!shop.old=1",
]


@pytest.mark.parametrize("entry", AMBIGUOUS)
@pytest.mark.parametrize("file", ["-", "/dev/fd/63", "env/shop.conf"])
def test_an_entry_that_may_be_javas_needs_a_format(entry: str, file: str) -> None:
    with pytest.raises(ValueError, match=r"'!?shop.*Add --format properties or --format env"):
        read_keys([f"{entry}\n"], {}, file=file)


@pytest.mark.parametrize(
    "text",
    [
        "shop.name Tea",
        "shop.name: Tea",
        "alone",
        "! A comment",
        "shop.error='{0}' is wrong",
        "shop.price=$$",
        "shop.page=see page#7",
        r"URL=https\://example.org",
    ],
)
def test_each_refusal_of_an_unknown_format_names_the_option_once(text: str) -> None:
    with pytest.raises(ValueError, match="--format properties") as refusal:
        read_keys([text], {}, file="-")

    assert str(refusal.value).count("--format properties") == 1


def test_the_refusal_of_an_env_file_does_not_name_the_option() -> None:
    with pytest.raises(ValueError, match=r"needs quotes$"):
        read_keys(["shop.name Tea"], {}, file=".env")


@pytest.mark.parametrize(
    ("name", "file"), [(FileFormat.ENV, "-"), (None, "a.ENV"), (None, ".env.local")]
)
def test_the_option_or_the_name_says_that_it_is_an_env_file(
    name: FileFormat | None, file: str
) -> None:
    values: dict[bytes, bytes] = {}

    read_keys(["shop.size = 7 #large\nshop.zip=\\d+\n"], values, name, file=file)

    assert values == {b"shop.size": b"7", b"shop.zip": rb"\d+"}


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("shop.size = 7 # see #12\n", {b"shop.size": b"7"}),
        ("shop.size = 7 # see C:\\docs\n", {b"shop.size": b"7"}),
        ("ZIP=\\d+\nDIR=C:\\temp\n", {b"ZIP": rb"\d+", b"DIR": rb"C:\temp"}),
        ("shop.zip='\\d+'\n'!a\\b'=\"a\\nb\"\n", {b"shop.zip": rb"\d+", rb"!a\b": b"a\nb"}),
        ("shop.size = 7 ## large\n", {b"shop.size": b"7"}),
        ("shop.size = 7\n #large\n  a.b = 1", {b"shop.size": b"7", b"a.b": b"1"}),
        ("shop.size = '7 #a' #large\n", {b"shop.size": b"7 #a"}),
        ("SIZE=7 #large\nHOSTS=a,\\\n b\n", {b"SIZE": b"7", b"HOSTS": b"a, b"}),
        (
            text_in("env", SHOP_VALUES | {b"a.b": b"a #b\\\n c"}),
            SHOP_VALUES | {b"a.b": b"a #b\\\n c"},
        ),
    ],
)
def test_a_clear_env_file_needs_no_format(text: str, expected: dict[bytes, bytes]) -> None:
    values: dict[bytes, bytes] = {}

    read_keys([text], values, file="-")

    assert values == expected


def test_nothing_is_imported_until_the_format_is_named(tmp_path: Path, capsys: Captured) -> None:
    file = tmp_path / "shop"
    file.write_text("shop.size = 7\nshop.accent = #1d4e89\nshop.zip=\\\\d{5}\n")
    cluster = one_replica()

    assert run(cluster, f"import '{file}' --yes") == 1
    assert "--format properties" in capsys.readouterr().err
    assert values_of(cluster) == {}

    assert run(cluster, f"import '{file}' --yes --format properties") == 0
    assert values_of(cluster) == {
        b"shop.size": b"7",
        b"shop.accent": b"#1d4e89",
        b"shop.zip": rb"\d{5}",
    }
