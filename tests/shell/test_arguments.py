"""Lines become commands. Words can be shortened to unique prefixes."""

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftudp_shell.parsing.arguments import (
    CommandCall,
    HelpWanted,
    Node,
    ShellCommand,
    WrongUsage,
    locate,
    parse,
)
from raftudp_shell.parsing.command_table import command_tree
from raftudp_shell.parsing.words import Words, words_of
from raftudp_shell.running.commands import submit_transaction

SHELL = command_tree(with_start=False)
LOCAL_SHELL = command_tree(with_start=True)


def parse_call(root: Node, line: str | Words) -> CommandCall:
    found = parse(root, line)
    assert isinstance(found, CommandCall)
    return found


def call(line: str, *, with_start: bool = False) -> tuple[str, ...]:
    """The command's words and the arguments of a line that is a command."""
    found = parse_call(LOCAL_SHELL if with_start else SHELL, line)
    return (*found.command.words, *found.values)


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("sta ss-1", ("status", "ss-1")),
        ("sub w k v", ("submit", "write", "k", "v")),
        ("lea tr ss-2", ("leader", "transfer", "ss-2")),
        ("leader", ("leader",)),
        ("STATUS", ("status",)),
        ("store", ("store",)),
        ("sto ss-0 pre", None),
        ("stor ss-0 pre", ("store", "ss-0", "pre")),
        ('su c "a key" \'\' "new value"', ("submit", "compare", "a key", "", "new value")),
        ("exit", ("exit",)),
    ],
)
def test_unique_prefixes_stand_for_words(line: str, expected: tuple[str, ...] | None) -> None:
    """Each word can be shortened at every position, as long as only one word begins with it."""
    if expected is None:
        with pytest.raises(WrongUsage, match="store or stop"):
            parse(SHELL, line)
    else:
        assert call(line) == expected


def test_sta_means_status() -> None:
    """Also under `raftudp up`, which has `start`. `star` is start."""
    assert call("sta ss-1", with_start=True) == ("status", "ss-1")
    assert call("star ss-1", with_start=True) == ("start", "ss-1")
    with pytest.raises(WrongUsage, match="'st' is ambiguous: status, start, store or stop"):
        parse(LOCAL_SHELL, "st ss-1")


@pytest.mark.parametrize(
    ("line", "text"),
    [
        ("s", "'s' is ambiguous: status, store, stop, submit, servers or set"),
        ("start ss-0", "'start' works only in the shell that 'raftudp up' opens"),
        ("xyz", "'xyz' is unknown; 'help' lists the commands"),
        ("stauts", "'stauts' is unknown. Did you mean 'status'?"),
        ("transaction", "'transaction' is unknown. Did you mean 'submit transaction'?"),
        ("rm a", "'rm' is unknown. Did you mean 'del'?"),
        ("set a 1 keepttl", "'keepttl' is unknown after 'set'. Here a write restarts the time"),
        ("keys *", "'keys' is unknown. Did you mean 'ls'?"),
        ("kill ss-0", "'kill' is unknown. Did you mean 'stop'?"),
        ("submit rm a", "'rm' is unknown after 'submit'. Did you mean 'submit delete'?"),
        ("sub raed k", "'raed' is unknown after 'submit'. Did you mean 'submit read'?"),
        ("sub x", "'x' is unknown after 'submit': try read, write, delete, compare, "),
        ("submit", "'submit' is incomplete. Next word: read, write,"),
        ("submit read", "KEY is missing. Usage: submit read KEY"),
        ("submit compare a b", "NEW is missing. Usage: submit compare KEY OLD NEW"),
        (
            "sub w k two words",
            "unexpected argument 'words'. Usage: submit write KEY VALUE|--file FILE. Put a value",
        ),
        ("leader ss-0", "'ss-0' is unknown after 'leader': try transfer"),
        ("servers now", "unexpected argument 'now'. Usage: servers"),
        ('sub w k "v', 'the quote " is not closed'),
        ("stop", "NAME is missing. Usage: stop NAME"),
        # An option is never stored by mistake.
        ("get --raw", "KEY is missing. Usage: get KEY [--raw]. If its text looks like an option, "),
        ("del --prefix", "PREFIX is missing. Usage: del --prefix PREFIX"),
        ("del --yes", "KEY is missing."),
        ("put --new x", "VALUE is missing."),
        ("put k --json", "VALUE is missing."),
        ("put k --file", "FILE is missing."),
        (
            "put --tll=30 k",
            "'--tll=30' is not an option of 'put', which has --file, --exact, --allow-empty,",
        ),
        ("get --hlep", "'--hlep' is not an option of 'get', which has --raw, --ttl, --revision, "),
        ("put k v --tll 30", "'--tll' is not an option of 'put'"),
        ("stop ss-1 --yess", "'--yess' is not an option of 'stop'"),
        ("status --live=2", "--live has no value"),
        ("--json", "the command is missing"),
    ],
)
def test_wrong_usage_says_what_would_be_right(line: str, text: str) -> None:
    """The error names the wrong word, and what is possible in its place."""
    with pytest.raises(WrongUsage) as caught:
        parse(SHELL, line)
    assert str(caught.value).startswith(text)
    assert caught.value.as_json is ("--json" in line)


@pytest.mark.parametrize(
    ("line", "words", "values"),
    [
        ("get k", ("submit", "read"), ("k",)),
        ("put k v", ("submit", "write"), ("k", "v")),
        ("set k v", ("submit", "write"), ("k", "v")),
        ("del k", ("submit", "delete"), ("k",)),
        ("ls", ("submit", "list"), ()),
        ("ls a", ("submit", "list"), ("a",)),
        ("quit", ("exit",), ()),
    ],
)
def test_usual_names_of_other_tools_work(
    line: str, words: tuple[str, ...], values: tuple[str, ...]
) -> None:
    """`get` runs the same command as `submit read`. JSON output has the command's own name."""
    found = parse_call(SHELL, line)
    assert (found.command.full_words, found.values) == (words, values)


@pytest.mark.parametrize(
    ("typed", "word"),
    [
        *(("se", "servers"), ("l", "leader"), ("sta", "status"), ("sto", None), ("e", "exit")),
        *(("h", "help"), ("sub", "submit"), ("stop", "stop"), ("members", "members")),
    ],
)
def test_new_names_change_no_prefix(typed: str, word: str | None) -> None:
    """A new name never makes an old abbreviation ambiguous."""
    for root in (SHELL, LOCAL_SHELL):
        if word is None:
            with pytest.raises(WrongUsage, match="is ambiguous: store or stop"):
                locate(root, [typed])
        else:
            assert locate(root, [typed]).node.path == (word,)


@pytest.mark.parametrize(
    ("line", "values", "options"),
    [
        ("get k --raw", ("k",), {"raw": "--raw"}),
        ("get --raw k", ("k",), {"raw": "--raw"}),
        ("get -- --raw", ("--raw",), {}),
        ("put k --file f", ("k",), {"file": "f"}),
        ("put --file f k", ("k",), {"file": "f"}),
        ("put k -- --file", ("k", "--file"), {}),
        ("put --ttl=30 -- --new --help", ("--new", "--help"), {"ttl": "30"}),
        ("put k v --ttl 10m", ("k", "v"), {"ttl": "10m"}),
        ("put k --file=a=b", ("k",), {"file": "a=b"}),
        ("put JAVA_OPTIONS --enable-preview", ("JAVA_OPTIONS", "--enable-preview"), {}),
        ("recover ss-1 --gone=ss-0 --gone ss-2", ("ss-1",), {"gone": "ss-0,ss-2"}),
        ("stop --yes ss-1", ("ss-1",), {"yes": "--yes"}),
        ("forget ss-1 ss-2 --yes", ("ss-1", "ss-2"), {"yes": "--yes"}),
        ("recover ss-1 --yes 0f", ("ss-1",), {"yes": "0f"}),
    ],
)
def test_options_can_be_anywhere(
    line: str, values: tuple[str, ...], options: dict[str, str]
) -> None:
    """The words after `--` are no options. A value that is no option needs no `--`."""
    found = parse_call(LOCAL_SHELL, line)
    assert (found.values, dict(found.options)) == (values, options)


@pytest.mark.parametrize("command", [*SHELL.commands(), *LOCAL_SHELL.commands()])
def test_every_command_has_help_and_json(command: ShellCommand) -> None:
    """Wherever the options are, and without the arguments that the command needs."""
    name = " ".join(command.words)
    root = LOCAL_SHELL if command in LOCAL_SHELL.commands() else SHELL
    for line in (f"{name} --help", f"{name} --help x", f"{name} --json --help"):
        found = parse_call(root, line)
        assert (found.command.words, found.values) == (("help",), command.words)
    arguments = " ".join("x" for argument in command.arguments if not argument.optional)
    for line in (f"{name} --json {arguments}", f"{name} {arguments} --json"):
        found = parse_call(root, line)
        assert (found.command.words, found.as_json) == (command.words, True)


def test_words_of_a_program_need_no_quotes() -> None:
    """Each is one word, whatever it contains."""
    found = parse_call(SHELL, words_of(["put", "a key", "'\\?", "--ttl=5"]))
    assert (found.values, found.options) == (("a key", "'\\?"), {"ttl": "5"})
    found = parse_call(SHELL, words_of(["get", "?"]))
    assert found.values == ("?",)


def test_escape_sequences_are_read_if_that_is_wanted() -> None:
    """So every value can be written in one line."""
    line = r"put k 'a\nb\t\x00\xff\u00e9\\' "
    for option, value in (("", r"a\nb\t\x00\xff\u00e9\\"), ("--escapes", "a\nb\t\0\udcffé\\")):
        found = parse_call(SHELL, line + option)
        assert found.values == ("k", value)
    line = r"""submit transaction "write k 'a\n\x27b'" 'is q 1' --escapes"""
    found = parse_call(SHELL, line)
    assert submit_transaction.parse(found.values).put == {b"k": b"a\n'b"}
    with pytest.raises(WrongUsage, match=r"'\\d' is not an escape sequence: known are \\n"):
        parse(SHELL, r"put k \d --escapes")


@pytest.mark.parametrize("line", ["", "   ", "\t"])
def test_an_empty_line_does_nothing(line: str) -> None:
    """In particular, it does not repeat the last command."""
    assert parse(SHELL, line) is None


@pytest.mark.parametrize(
    ("line", "path", "values", "typed"),
    [
        ("?", (), (), ""),
        ("submit ?", ("submit",), (), ""),
        ("sub w ?", ("submit", "write"), (), ""),
        ("sub w k ?", ("submit", "write"), ("k",), ""),
        ("sub ? k v", ("submit",), (), ""),
        ("sub w?", ("submit",), (), "w"),
        ("status ?", ("status",), (), ""),
        ("status ss?", ("status",), (), "ss"),
        ('sub w ? "open', ("submit", "write"), (), ""),
    ],
)
def test_a_question_mark_shows_help_for_its_position(
    line: str, path: tuple[str, ...], values: tuple[str, ...], typed: str
) -> None:
    """At the end or in the middle of a line."""
    wanted = parse(SHELL, line)
    assert isinstance(wanted, HelpWanted)
    assert (wanted.position.node.path, wanted.position.values) == (path, values)
    assert wanted.typed == typed


@pytest.mark.parametrize("value", ["'?'", '"?"', "what?"])
def test_a_question_mark_can_be_stored(value: str) -> None:
    """In quotes, or as the last letter of a key or value, it is an ordinary character."""
    assert call(f"sub w k {value}")[3] == value.strip("'\"")


@given(st.text(max_size=40))
def test_any_line_is_a_command_help_or_wrong_usage(line: str) -> None:
    """No line raises another error."""
    with suppress(WrongUsage):
        parse(LOCAL_SHELL, line)


@pytest.mark.parametrize(
    ("line", "meant"),
    [
        ("dump ss-1", "'store ss-1' or 'export'"),
        ("get app/ --prefix", "'ls app/'"),
        ("get --prefix", "'ls PREFIX'"),
        ("etcdctl get --prefix --keys-only app/", "'ls app/ --keys'"),
        ("endpoint health", "'why --check'"),
        ("member list", "'members'"),
        ("logs ss-0", "'log ss-0' or 'raftudp logs FILE...'"),
        ("snapshot save a.db", "'raftudp backup FILE'"),
        ("SET a 1 EX 10", "'put KEY VALUE --ttl TIME'"),
        ("consul kv put a 1", "'put a 1'"),
        ("kv delete -recurse app/", "'del --prefix app/'"),
    ],
)
def test_a_command_of_another_tool_leads_to_ours(line: str, meant: str) -> None:
    with pytest.raises(WrongUsage) as caught:
        parse(SHELL, line)
    assert str(caught.value).endswith(f"Did you mean {meant}?")
