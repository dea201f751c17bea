"""Logs as people have them: from files, collectors of logs, and editors."""

import gzip
import io
import json
from collections.abc import Callable

import pytest

from raftudp.errors import TextError
from raftudp.limits import LINE_CHARACTERS_MAXIMUM
from raftudp.timeline import log_files
from raftudp.timeline.log_files import read_log

LINE = json.dumps(
    {
        "timestamp": "2026-01-02T03:04:05.000006Z",
        "event": "become_leader",
        "level": "info",
        "server": "ss-0",
        "message": 'This replica is the leader now. {"}',
        "term": 2,
        "servers": {"ss-0": "a:1"},
    }
)


def stern(line: str) -> str:
    """A line of `stern -o json`."""
    return json.dumps({"message": line, "namespace": "raft", "podName": "ss-0"})


@pytest.mark.parametrize(
    "wrap",
    [
        lambda line: line,
        lambda line: f"[pod/ss-0/raftudp] {line}",
        lambda line: f"[{{pod}}] {{ss-0}} {line} [end]",
        lambda line: f"2026-01-02T03:04:05Z stdout F {line}",
        lambda line: json.dumps({"__CURSOR": "s={", "MESSAGE": line, "_PID": "7"}),
        stern,
        lambda line: json.dumps({"pod": "ss-0", "message": json.loads(line)}),
        lambda line: json.dumps({"log": f"{line}\n", "stream": "stdout", "time": "2026-01-02"}),
        lambda line: json.dumps({"log": stern(line), "stream": "stdout"}),
    ],
    ids=[
        "plain",
        "kubectl",
        "text",
        "containerd",
        "journald",
        "stern",
        "extjson",
        "docker",
        "both",
    ],
)
@pytest.mark.parametrize(
    "encode",
    [
        lambda text: text.encode(),
        lambda text: text.replace("\n", "\r\n").encode("utf-16"),
        lambda text: text.encode("utf-8-sig"),
        lambda text: gzip.compress(text.encode()),
        lambda text: gzip.compress(text.encode("utf-16")),
    ],
    ids=["utf-8", "utf-16", "mark", "gzip", "gzip-utf-16"],
)
def test_each_usual_form(wrap: Callable[[str], str], encode: Callable[[str], bytes]) -> None:
    """All lines of the replica are found, and the others are counted."""
    data = encode(f"{wrap(LINE)}\n\nanother line\n{wrap(LINE)}")
    found = read_log(io.BytesIO(data))
    assert (found.lines, found.left_out, found.damage) == (3, 1, None)
    assert [(each.server, each.name, each.term) for each in found.events] == [
        ("ss-0", "become_leader", 2)
    ] * 2
    assert found.events[0].at_us % 1_000_000 == 6


@pytest.mark.parametrize("compress", [bytes, gzip.compress])
def test_zero_bytes_are_skipped(compress: Callable[[bytes], bytes]) -> None:
    """`copytruncate` leaves them. A reader that follows the file gets them after other lines."""
    data = (bytes(100_000) + LINE.encode()) * 2
    assert list(log_files.log_lines(io.BytesIO(compress(data)))) == [LINE, LINE]


def test_a_compressed_log_without_its_end() -> None:
    """What is there is shown, and the rest is reported."""
    lines = [LINE.replace("ss-0", f"ss-{number}") for number in range(20_000)]
    found = read_log(io.BytesIO(gzip.compress("\n".join(lines).encode())[:-9]))
    assert found.events and found.damage


@pytest.mark.parametrize("compress", [bytes, gzip.compress])
def test_a_log_has_a_maximum_size(
    compress: Callable[[bytes], bytes], monkeypatch: pytest.MonkeyPatch
) -> None:
    """One byte more is refused, also if it is compressed."""
    data = f"{LINE}\n".encode()
    monkeypatch.setattr(log_files, "LOG_BYTES_MAXIMUM", len(data))
    assert read_log(io.BytesIO(compress(data))).lines == 1
    with pytest.raises(TextError, match="it has more than"):
        read_log(io.BytesIO(compress(data + b"\n")))


def test_a_line_with_an_invalid_time_is_left_out() -> None:
    """The other lines are read."""
    found = read_log(io.BytesIO(f"{LINE.replace('-01-', '-13-')}\n{LINE}".encode()))
    assert (len(found.events), found.left_out) == (1, 1)


@pytest.mark.parametrize("indent", [None, 2])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("compress", [bytes, gzip.compress])
def test_a_json_array_is_refused(
    indent: int | None, encoding: str, compress: Callable[[bytes], bytes]
) -> None:
    """Grafana's JSON download has all lines in one array."""
    download = "\n" + json.dumps([{"line": LINE}] * 2, indent=indent)
    lines = log_files.log_lines(io.BytesIO(compress(download.encode(encoding))))

    with pytest.raises(TextError, match=r"jq -c '\.\[\]'"):
        next(lines)


@pytest.mark.parametrize(
    "lines",
    [
        [f"[pod/ss-0/raftudp] {LINE}", LINE],
        [f"[2026-01-02 03:04:05] {LINE}", LINE],
        [f"[1] {LINE}", LINE],
        [f"[] {LINE}", LINE],
        [LINE, '[{"printed by": "a state machine"}]'],
        ["[", "text"],
        ["["],
    ],
)
def test_other_lines_may_begin_with_a_bracket(lines: list[str]) -> None:
    log = io.BytesIO("\n".join(lines).encode())
    assert list(log_files.log_lines(log)) == lines


def test_a_json_array_is_refused_before_its_line_ends() -> None:
    """The line can be longer than the limit, and `logs --follow` would wait for its end."""
    download = json.dumps([{"line": "x" * LINE_CHARACTERS_MAXIMUM}])

    with pytest.raises(TextError, match="JSON array"):
        read_log(io.BytesIO(download.encode()))
