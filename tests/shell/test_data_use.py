"""`status` shows the size of the data and its limit."""

import pytest

from raftudp.client.inspection.data_use import DataUse
from raftudp.formats.wire.admin_messages import DiagnosisAnswer, Figure
from tests.in_memory_cluster import InMemoryCluster
from tests.shell.clusters import change_answers, three_replicas
from tests.shell.running import Captured, as_at_a_terminal, printed, printed_json, run

MIB = 1024**2
USE = DataUse(1_234, 2 * MIB, 3 * MIB, 300 * MIB)
FULL = DataUse(1, 100 * MIB, 100 * MIB, 125 * MIB)


def using(*uses: DataUse, leader: str = "ss-0") -> InMemoryCluster:
    """The first replicas report these figures."""
    cluster = three_replicas(leader)
    for name, use in zip(cluster.nodes, uses, strict=False):
        figures = tuple(Figure(*figure) for figure in use._asdict().items())
        change_answers(cluster, name, DiagnosisAnswer, figures=figures)
    return cluster


def test_the_leaders_limit_is_shown(capsys: Captured, monkeypatch: pytest.MonkeyPatch) -> None:
    """It decides which writes are refused.

    Without a terminal, it is only shown if little room is left.
    """
    assert "keys use" not in printed(capsys, using(USE), "status")
    run(using(FULL), "status")
    assert "1 key uses 100 MiB of 125 MiB" in capsys.readouterr().out
    as_at_a_terminal(monkeypatch)
    monkeypatch.setenv("COLUMNS", "400")
    shown = printed(capsys, using(USE, FULL), "status")
    assert "1,234 keys use 3.00 MiB of 300 MiB" in shown
    assert "nearly full" not in shown
    run(using(USE, FULL, leader="ss-1"), "status")
    shown = capsys.readouterr().out
    assert "1 key uses 100 MiB of 125 MiB" in shown
    assert "nearly full" in shown
    assert "delete keys" in shown


def test_the_details_of_a_server_have_its_own(capsys: Captured) -> None:
    """A follower may have another limit."""
    run(using(USE, FULL), "status ss-1")
    assert "1 key uses 100 MiB of 125 MiB" in capsys.readouterr().out


def test_the_json_fields_are_null_if_a_server_does_not_tell_it(capsys: Captured) -> None:
    """As with a replica that has just started."""
    first, second, _ = printed_json(capsys, using(USE), "status")
    assert {name: first[name] for name in DataUse._fields} == USE._asdict()
    assert {name: second[name] for name in DataUse._fields} == dict.fromkeys(DataUse._fields)
