"""A watch has begun when its `with` block begins."""

from contextlib import suppress
from typing import Any

import pytest

from raftudp import Client, NoAnswer
from raftudp_shell.shell import Shell
from tests.suites.features.both_clients import following
from tests.suites.integration.replicas import RealCluster, free_ports, until_timeout


def entered(watch: Any) -> Any:
    """Begin the block of a watch of either client. The end of the client closes the watch."""
    if hasattr(watch, "__aenter__"):
        return watch.__aenter__()
    return watch.__enter__()


@pytest.mark.parametrize("kind", ["prefix", "key", "typed"])
def test_a_watch_has_the_changes_before_its_first_read(
    client: Any, other: Client, done: Any, kind: str
) -> None:
    watches = {
        "prefix": client.watch("jobs/"),
        "key": client.watch("jobs/7", exact=True),
        "typed": client.view("jobs/", int).watch(),
    }
    watch = done(entered(watches[kind]))

    writes = [other.put("jobs/7", "1"), other.delete("jobs/7"), other.put("jobs/7", "2")]

    for write in writes:
        assert done(following(watch)).revision == write.revision


def test_all_pages_of_the_contents_are_from_the_start(
    client: Any, other: Client, done: Any
) -> None:
    keys = [f"jobs/{number:02}".encode() for number in range(40)]
    for key in keys:
        other.put(key, bytes(100_000))
    watch = done(entered(client.watch("jobs/")))

    other.delete(keys[-1])
    other.put("jobs/new", "")

    for key in keys:
        assert done(following(watch)).key == key
    assert done(following(watch))[:2] == (keys[-1], None)


def test_a_program_that_polls_gets_the_contents_from_its_first_read(
    client: Any, other: Client, done: Any
) -> None:
    other.put("jobs/1", "")
    watch = done(entered(client.watch("jobs/")))
    other.put("jobs/2", "")
    assert watch.is_starting and not watch.is_current

    done(watch.read())

    assert [change.key for change in watch.take_all()] == [b"jobs/1"]
    assert done(following(watch)).key == b"jobs/2"


def test_a_watch_with_a_start_revision_reads_nothing_on_entering(
    client: Any, other: Client, done: Any
) -> None:
    """A read would fail, because that revision does not exist yet."""
    future = other.put("a", "").revision + 1
    watch = done(entered(client.watch("b", after=future)))

    other.put("a", "")
    other.put("b", "")

    assert done(following(watch)).key == b"b"


def test_the_first_read_raises_the_error_of_the_start(
    client: Any, other: Client, done: Any, real: RealCluster
) -> None:
    """The replica is back by then, but the program must learn that its watch had not begun."""
    other.put("a", "1")
    real.pause("ss-0")
    try:
        watch = done(entered(client.watch("a", timeout=0.3)))
    finally:
        real.resume("ss-0")

    with pytest.raises(NoAnswer, match="could not begin with its `with` block") as raised:
        done(following(watch))
    assert "the next read begins it" in str(raised.value) and raised.value.reason

    for _ in until_timeout():
        with suppress(NoAnswer):  # the timeout is short for a busy machine
            assert done(following(watch)).key == b"a"
            break


def test_the_command_does_not_speak_of_a_block(capsys: pytest.CaptureFixture[str]) -> None:
    (port,) = free_ports(1)
    with Client(f"127.0.0.1:{port}", timeout=0.1) as client:
        Shell(client).onecmd("watch a")

    told = capsys.readouterr().err
    assert "no server answered" in told and "block" not in told
