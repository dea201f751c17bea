"""The exact texts that a user sees."""

import io
from textwrap import dedent

import pytest
from rich.cells import cell_len
from rich.console import Console

from raftudp import Client
from raftudp.common.durations import duration_text
from raftudp.core.store.keys.items import Item
from raftudp.diagnosis.evidence import Evidence
from raftudp.formats.wire.admin_messages import DiagnosisAnswer, Figure
from raftudp.formats.wire.client_messages import Follower
from raftudp.version import __version__
from raftudp_shell.parsing import command_table
from raftudp_shell.parsing.arguments import ShellCommand
from raftudp_shell.parsing.texts import VALUE_CHARACTERS_SHOWN
from raftudp_shell.printing.command_results import TableLayout
from raftudp_shell.printing.long_results import item_texts
from raftudp_shell.printing.output import Output
from raftudp_shell.printing.rendering import console, print_text, rendered
from tests.diagnosis.situation import Situation
from tests.in_memory_cluster import one_replica
from tests.shell.clusters import (
    MEMBERSHIP,
    change_answers,
    restart_empty,
    three_replicas,
    with_keys,
    without_leader,
)
from tests.shell.fake_processes import FakeProcessManager
from tests.shell.running import Captured, as_at_a_terminal, printed, run


def test_status_in_80_columns(capsys: Captured) -> None:
    """One line for each server. The reason why a server is silent is below the table."""
    silent = "did not answer, and no key was given. Start it, or check its address and the key"
    assert printed(capsys, three_replicas(stopped={"ss-2"}), "status") == dedent(f"""\
        NAME  ROLE       TERM  COMMIT  APPLIED  LAG  LEADER  STATE  UP
        ss-0  leader        2       4        4    -  ss-0    ready  0s
        ss-1  follower      2       4        4    0  ss-0    ready  0s
        ss-2  no answer

        ss-2: 127.0.0.1:6002 {silent}
    """)


def test_status_shows_the_versions_while_they_differ(capsys: Captured) -> None:
    versions = {"ss-0": "0.14.0", "ss-1": "0.13.0", "ss-2": "0.14.0"}
    cluster = three_replicas()
    for name, version in versions.items():
        change_answers(cluster, name, version=version)

    lines = printed(capsys, cluster, "status").splitlines()

    assert [line.split()[-1] for line in lines] == ["VERSION", "0.14.0", "0.13.0", "0.14.0"]


@pytest.mark.parametrize(("leader", "deposed"), [("ss-0", "ss-1"), ("ss-1", "ss-0")])
def test_the_lag_comes_from_the_leader_with_the_higher_term(
    capsys: Captured, leader: str, deposed: str
) -> None:
    follower = Follower("ss-2", 4, 0, 250, 12_500)
    current = {"term": 2, "followers": [follower._replace(lag_entries=3)]}
    outdated = {"term": 1, "role": "leader", "followers": [follower._replace(lag_entries=70)]}
    cluster = change_answers(three_replicas(leader), leader, **current)
    change_answers(cluster, deposed, **outdated)

    lines = printed(capsys, cluster, "status").splitlines()

    row = dict(zip(lines[0].split(), lines[3].split(), strict=True))
    assert (row["NAME"], row["LAG"]) == ("ss-2", "3")


def test_status_of_one_server(capsys: Captured) -> None:
    """Everything that it reports. For the leader, also its followers."""
    followers = [Follower(name, 4, 0, 250, 12_500) for name in ("ss-1", "ss-2")]
    cluster = three_replicas(membership=MEMBERSHIP, followers=followers, uptime_s=75)
    assert printed(capsys, cluster, "status ss-0") == dedent(f"""\
        name            ss-0
        address         127.0.0.1:6000
        role            leader
        state           ready
        term            2
        leader          ss-0 at 127.0.0.1:6000
        commit index    4
        last applied    4
        last log index  4
        durability      memory
        instance        73732d302e312e302e2e2e2e2e2e2e2e
        cluster         7468652d6f6e652d636c757374657221
        recovery epoch  1
        up              1m15s
        version         {__version__}

        MEMBER  ADDRESS         INSTANCE
        ss-0    127.0.0.1:6000  73732d302e312e302e2e2e2e2e2e2e2e
        ss-1    127.0.0.1:6001  73732d312e312e302e2e2e2e2e2e2e2e
        ss-2    127.0.0.1:6002  73732d322e312e302e2e2e2e2e2e2e2e

        FOLLOWER  MATCH  LAG     RTT    HEARD  LOSS  BLOCKS
        ss-1          4    0  0.2 ms  12.5 ms     -       -
        ss-2          4    0  0.2 ms  12.5 ms     -       -
    """)


def test_details_show_the_level_and_who_gets_blocks(capsys: Captured) -> None:
    followers = [Follower(name, 4, 0, 250, 12_500) for name in ("ss-1", "ss-2")]
    figures = (Figure("level", 12), Figure("followers_with_blocks", 0b10))
    cluster = three_replicas(followers=followers)
    change_answers(cluster, "ss-0", DiagnosisAnswer, figures=figures)

    lines = printed(capsys, cluster, "status ss-0").splitlines()
    assert "feature level   12" in lines
    assert [line.split()[-1] for line in lines if "12.5 ms" in line] == ["no", "yes"]


@pytest.mark.parametrize(("path_count", "cell"), [(2, "yes"), (1, "-")])
def test_blocks_to_all_followers_are_known_from_their_number(
    capsys: Captured, path_count: int, cell: str
) -> None:
    """A leader of seven replicas has room only for that number, and 0.14.0 sends no more."""
    followers = [Follower(name, 4, 0, 250, 12_500) for name in ("ss-1", "ss-2")]
    cluster = three_replicas(followers=followers)
    change_answers(cluster, "ss-0", DiagnosisAnswer, figures=(Figure("block_paths", path_count),))

    lines = printed(capsys, cluster, "status ss-0").splitlines()
    assert [line.split()[-1] for line in lines if "12.5 ms" in line] == [cell, cell]


@pytest.mark.parametrize("line", ["status", "status ss-1"])
@pytest.mark.parametrize("has_leader", [True, False])
def test_a_restart_with_a_disk_is_no_loss_of_data(
    capsys: Captured, monkeypatch: pytest.MonkeyPatch, line: str, has_leader: bool
) -> None:
    """The server still has its data. An empty server is shown differently."""
    monkeypatch.setenv("COLUMNS", "200")
    cluster = three_replicas() if has_leader else without_leader(three_replicas())
    change_answers(cluster, "ss-1", state="returning", durability="disk")
    text = printed(capsys, cluster, line)
    assert "\nss-1 is a member, and applies what was committed" in text
    assert "vote" not in text
    lost = printed(capsys, restart_empty(cluster, "ss-1"), line)
    assert "can't vote yet" in lost or "is empty" in lost


def test_the_data_of_one_server_names_the_server(capsys: Captured) -> None:
    """It also says up to which index. The list of the cluster's keys has neither."""
    cluster = with_keys({b"a": b"1", b"two words": b"2"}, three_replicas())
    assert printed(capsys, cluster, "store ss-1", "sub l t", "store ss-0 x") == dedent("""\
        ss-1 itself, applied up to index 7: 2 keys
        KEY        VALUE  REVISION
        a          1             6
        two words  2             7
        1 key beginning with 't'
        KEY        VALUE  REVISION
        two words  2             7
        ss-0 itself, applied up to index 7: no keys beginning with 'x'
    """)


def test_stored_text_can_not_control_the_terminal(
    capsys: Captured, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Control characters, changes of the writing direction and invalid UTF-8 are escaped."""
    monkeypatch.setenv("COLUMNS", "200")
    hostile = "\x1b]0;title\x07\x9b\u202etxt\r\n\t".encode() + b"\xff"
    cluster = with_keys({hostile: hostile})
    text = printed(capsys, cluster, "store ss-0", "sub l")
    typed = hostile.decode("utf-8", "surrogateescape").replace("\n", " ")
    run(cluster, f"sub r '{typed}'", f"stop '{typed}'")
    out, err = capsys.readouterr()
    for shown in (text, out, err):
        assert shown.replace("\n", "").isprintable()
    assert r"\x1b]0;title\x07\u009b\u202etxt\r\n\t\xff" in text


def test_tags_of_markup_are_characters(capsys: Captured) -> None:
    """A value with brackets is not taken for a style."""
    assert "[bold]x[/bold] :smile:" in printed(
        capsys, one_replica(), "sub w k '[bold]x[/bold] :smile:'"
    )


def test_a_long_value_is_shown_whole_only_by_read(capsys: Captured) -> None:
    """Tables show its beginning and its size. `get` shows all of it on one line."""
    value = b"v" * (VALUE_CHARACTERS_SHOWN + 1)
    cluster = with_keys({b"k": value})
    text = printed(capsys, cluster, "sub l")
    assert text.count("v") == VALUE_CHARACTERS_SHOWN
    assert "(301 bytes)" in text
    assert printed(capsys, cluster, "sub r k") == f"k = {value.decode()}  (revision 6)\n"


@pytest.mark.parametrize("width", [30, 80, 200])
def test_tables_fit_the_terminal(width: int) -> None:
    """Long and wide texts are folded, and no text is lost."""
    items = (Item("漢字".encode() * 30, b"value" * 30, 12),)
    text = "".join(item_texts(b"", items, TableLayout(width, is_terminal=True)))
    assert max(map(cell_len, text.splitlines())) <= width
    assert text.count("漢") == 30


@pytest.mark.parametrize(
    ("seconds", "text"),
    [(0, "0s"), (59, "59s"), (60, "1m0s"), (3_600, "1h0m"), (90_000, "1d1h")],
)
def test_durations(seconds: int, text: str) -> None:
    """They have at most two units."""
    assert duration_text(seconds) == text


def test_help_lists_every_command(idle: Client, capsys: Captured) -> None:
    """`help` and `?` are the same.

    They fit a terminal of 80 columns and 24 lines, together with the prompt.
    """
    text = printed(capsys, idle, "help")
    assert text == printed(capsys, idle, "?")
    with_all = printed(capsys, idle, "help", processes=FakeProcessManager())
    for shown in (text, with_all):
        assert max(map(len, shown.splitlines())) <= 80
        assert len(shown.splitlines()) < 24
    for usage in ("status [NAME]", "submit compare KEY OLD NEW", "leader transfer NAME", "exit"):
        assert f"\n{usage}" in f"\n{text}"
    for related in ("servers", "'leader'", "member add NAME"):
        assert related in text


def test_help_has_room_for_new_commands(
    idle: Client, capsys: Captured, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The line "More:" wraps, also in a pipe."""
    added = [ShellCommand((f"new-command-{n}",), (), "is new") for n in range(3)]
    monkeypatch.setattr(command_table, "_MORE", (*command_table._MORE, *added))
    text = printed(capsys, idle, "help", processes=FakeProcessManager())
    assert "new-command-2." in text
    assert max(map(len, text.splitlines())) <= 80 and len(text.splitlines()) < 24


@pytest.mark.parametrize(
    ("line", "shown"),
    [
        ("sub w ?", "KEY            a key"),
        ("sub w k ?", "VALUE          the new value"),
        ("status ?", "ss-1     a server"),
        ("stop ss-2?", "ss-2  a server"),
        (
            "lea ?",
            "<Enter>               the current leader",
        ),
        ("sub r k ?", "--raw         print the value only, byte for byte\n--ttl         also show"),
        ("sub r k ?", "\n<Enter>       run the command"),
        ("help sub w", "KEY                                 a key"),
    ],
)
def test_help_in_the_middle(idle: Client, capsys: Captured, line: str, shown: str) -> None:
    """`?` shows what can come next: words, servers, arguments or nothing."""
    assert shown in printed(capsys, idle, line)


@pytest.mark.parametrize("width", [20, 30, 40, 60, 80, 120])
@pytest.mark.parametrize("line", ["help", "submit ?", "help submit compare", "status ?"])
def test_help_is_whole_at_any_width(
    idle: Client, capsys: Captured, monkeypatch: pytest.MonkeyPatch, width: int, line: str
) -> None:
    """Words are never cut. What does not fit beside a command is below it."""
    monkeypatch.setenv("COLUMNS", "400")
    wide = printed(capsys, idle, line)
    monkeypatch.setenv("COLUMNS", str(width))
    narrow = printed(capsys, idle, line)
    assert narrow.split() == wide.split()
    assert max(map(cell_len, narrow.splitlines())) <= width


def test_help_in_30_columns(
    idle: Client, capsys: Captured, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The description is below the command."""
    monkeypatch.setenv("COLUMNS", "30")
    assert printed(capsys, idle, "submit co?") == dedent("""\
        submit compare KEY OLD NEW
          write NEW if the value is
          OLD
    """)


def test_the_address_of_a_silent_server_is_shown_once(capsys: Captured) -> None:
    """It takes the place of the name, so the reason does not repeat it."""
    out = printed(capsys, three_replicas(stopped={"ss-0", "ss-1", "ss-2"}), "status", fails=True)
    assert out.splitlines()[-1].startswith("127.0.0.1:6002 did not answer")


def test_help_on_a_command_is_complete(idle: Client, capsys: Captured) -> None:
    """What it does, and every argument. `?` in its place shows what comes next."""
    assert printed(capsys, idle, "help sub del").split("\n\n")[0] + "\n" == dedent("""\
        submit delete KEY [--prefix]  delete a key; also: del
        KEY                           a key, at most 4 KiB; in quotes if it has spaces
        --prefix                      delete all keys that begin with KEY
        --yes                         do not ask for confirmation
    """)
    assert printed(capsys, idle, "help leader").split("\n\n")[0] + "\n" == dedent("""\
        leader                the current leader
        leader transfer NAME  change the leader; 'leader' shows it
    """)


def test_status_in_30_columns(capsys: Captured, monkeypatch: pytest.MonkeyPatch) -> None:
    """The most important columns stay readable. `status NAME` has the others."""
    monkeypatch.setenv("COLUMNS", "30")
    assert printed(capsys, three_replicas(stopped={"ss-2"}), "status").startswith(
        dedent("""\
            NAME  ROLE       STATE
            ss-0  leader     ready
            ss-1  follower   ready
            ss-2  no answer
        """)
    )


def test_an_empty_server_waits_for_a_leader(capsys: Captured) -> None:
    """The others can send it the data only when they have a leader."""
    out = printed(capsys, three_replicas(emptied={"ss-1"}), "status")
    assert "is catching up" in " ".join(out.split())
    out = printed(capsys, without_leader(three_replicas(emptied={"ss-1"})), "status")
    assert "is empty, and waits for a leader to send it the data" in " ".join(out.split())


def test_commit_index_after_a_restart(capsys: Captured) -> None:
    """A server that read its log from disk learns from a leader what is committed."""
    unknown = {"commit_index": 0, "last_applied": 0}
    cluster = change_answers(without_leader(three_replicas()), "ss-0", **unknown)
    assert printed(capsys, cluster, "status").splitlines()[1].split()[2:6] == ["2", "-", "-", "-"]
    assert "commit index    -\n" in printed(capsys, cluster, "status ss-0")


def test_a_comparison_that_fails_does_not_claim_more_than_it_knows(capsys: Captured) -> None:
    """The key may be absent."""
    told = "not done: a is absent or has another value. To see it, run: submit read a\n"
    assert printed(capsys, one_replica(), "submit compare a 1 2", fails=True) == told
    cluster = with_keys({b"a": b"0"})
    assert printed(capsys, cluster, "submit compare a 1 2", fails=True) == told


COMMAND = "raftudp recover --servers a=host:1,b=host:2 --marker /dir/marker --from a"
SENTENCE = "this is a sentence that is longer than a line and goes on with a command: "


@pytest.mark.parametrize(
    ("is_terminal", "lines"),
    [
        (False, [SENTENCE + COMMAND, "whatever"]),
        (
            True,
            [
                "this is a sentence that is longer than a",
                "line and goes on with a command:",
                COMMAND,
                "whatever",
            ],
        ),
    ],
)
@pytest.mark.parametrize(
    "pod", ["", "/env/bin/", "kubectl exec -ti c1 -- ", "kubectl exec -n raft -ti c1 -- "]
)
def test_at_a_terminal_words_and_commands_stay_whole(
    capsys: Captured, monkeypatch: pytest.MonkeyPatch, is_terminal: bool, lines: list[str], pod: str
) -> None:
    """Commands that users copy are on one line. In a pipe, all texts are."""
    monkeypatch.setenv("COLUMNS", "40")
    monkeypatch.setenv("TERM", "xterm")
    if is_terminal:
        as_at_a_terminal(monkeypatch)
    Output().note(f"{SENTENCE}{pod}{COMMAND}\nwhatever")
    assert [line.rstrip() for line in capsys.readouterr().err.splitlines()] == [
        line.replace(COMMAND, pod + COMMAND).rstrip() for line in lines
    ]


def test_forced_colours_wrap_no_line_in_a_pipe(monkeypatch: pytest.MonkeyPatch) -> None:
    """`rich` would take the pipe for a dumb terminal of 80 columns."""
    monkeypatch.setenv("FORCE_COLOR", "1")
    monkeypatch.setenv("TERM", "dumb")
    for name in ("COLUMNS", "LINES"):
        monkeypatch.delenv(name, raising=False)
    line = " ".join(["word"] * 40)
    assert rendered(line, console(io.StringIO())) == f"{line}\n"


@pytest.mark.parametrize(
    ("line", "blames_pod"),
    [
        ("leader data unresolved | kubernetes", True),
        ("unresolved unresolved unresolved,pod=missing | kubernetes", True),
        ("unresolved unresolved unresolved | kubernetes", False),
        ("leader data unresolved", False),
    ],
)
def test_status_suspects_a_missing_pod_only_if_the_addresses_are_right(
    capsys: Captured, monkeypatch: pytest.MonkeyPatch, line: str, blames_pod: bool
) -> None:
    cluster = Situation(line)
    evidence = Evidence(cluster.status(), places=cluster.places, pods=cluster.pods)
    monkeypatch.setattr("raftudp_shell.running.commands.status.evidence_of", lambda _: evidence)
    text = printed(capsys, cluster, "status", fails=not evidence.answers)
    assert ("ss-2: has no address now: its pod may be missing" in text) is blames_pod


def test_a_guarded_backup_command_is_not_wrapped() -> None:
    command = f"(umask 077; set -C; kubectl exec c1 -- raftudp backup --from ss-0 - > {'x' * 40})"
    output = io.StringIO()

    print_text(f"To save it:\n{command}", Console(file=output, width=80))

    assert command in output.getvalue().splitlines()
