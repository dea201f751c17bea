"""`status` shows the size of the data and its limit."""

import pytest

from raftudp.client.inspection.data_use import DataUse
from tests.shell.fakes import Captured, FakeCluster, as_at_a_terminal, printed, printed_json, run

MIB = 1024**2
USE = DataUse(1_234, 2 * MIB, 3 * MIB, 300 * MIB)
FULL = DataUse(1, 100 * MIB, 100 * MIB, 125 * MIB)


def test_the_leaders_limit_is_shown(capsys: Captured, monkeypatch: pytest.MonkeyPatch) -> None:
    """It decides which writes are refused.

    Without a terminal, it is only shown if little room is left.
    """
    assert "keys use" not in printed(capsys, FakeCluster(data_uses={"ss-0": USE}), "status")
    run(FakeCluster(data_uses={"ss-0": FULL}), "status")
    assert "1 key uses 100 MiB of 125 MiB" in capsys.readouterr().out
    as_at_a_terminal(monkeypatch)
    monkeypatch.setenv("COLUMNS", "400")
    shown = printed(capsys, FakeCluster(data_uses={"ss-0": USE, "ss-1": FULL}), "status")
    assert "1,234 keys use 3.00 MiB of 300 MiB" in shown
    assert "nearly full" not in shown
    run(FakeCluster(leader="ss-1", data_uses={"ss-0": USE, "ss-1": FULL}), "status")
    shown = capsys.readouterr().out
    assert "1 key uses 100 MiB of 125 MiB" in shown
    assert "nearly full" in shown
    assert "delete keys" in shown


def test_the_details_of_a_server_have_its_own(capsys: Captured) -> None:
    """A follower may have another limit."""
    run(FakeCluster(data_uses={"ss-0": USE, "ss-1": FULL}), "status ss-1")
    assert "1 key uses 100 MiB of 125 MiB" in capsys.readouterr().out


def test_the_json_fields_are_null_if_a_server_does_not_tell_it(capsys: Captured) -> None:
    """As with a replica that has just started."""
    first, second, _ = printed_json(capsys, FakeCluster(data_uses={"ss-0": USE}), "status")
    assert {name: first[name] for name in DataUse._fields} == USE._asdict()
    assert {name: second[name] for name in DataUse._fields} == dict.fromkeys(DataUse._fields)
