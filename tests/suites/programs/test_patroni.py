"""The manual's steps for Patroni after a total loss. test_soak.py restores a cluster in use."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.suites.integration.cluster_status import answers
from tests.suites.integration.gateway.callers import Http
from tests.suites.integration.released_version import NEW
from tests.suites.manual import block, blocks
from tests.suites.programs.soak.installation import Installation
from tests.suites.programs.soak.patroni import Patroni, arguments
from tests.suites.programs.soak.report import eventually

GUIDE = "guides/etcd/patroni.md"
LOG_LINE, RESTORE = blocks(GUIDE, section="Restore after a total loss")


def lose_all_data(installation: Installation) -> None:
    for name in installation.members:
        installation.wipe(name)
    for name in installation.members:
        installation.start(name)
    eventually(
        "the replicas report the loss",
        lambda: [one.state for one in answers(installation.client).values()] == ["total-loss"] * 3,
    )


def last_primary(patroni: Patroni) -> str:
    """According to Patroni's logs, whose lines begin with the time."""
    text = LOG_LINE.text.strip()
    return max(
        (line, name)
        for name, database in patroni.databases.items()
        for line in (database.directory / "patroni.log").read_text().splitlines()
        if text in line
    )[1]


@pytest.mark.timeout(900)
def test_no_row_is_lost_after_a_total_loss(tmp_path: Path) -> None:
    """The backup's `sync` key names a standby that lacks rows, and does not name the last primary.
    A setting that was changed after the backup remains.
    """
    with (
        Installation(tmp_path, NEW).running() as installation,
        Patroni(installation).running() as patroni,
    ):
        first_primary, first_standby = patroni.roles()
        installation.command(*arguments(block(GUIDE, "raftudp backup")))
        cluster_id = installation.client.cluster_id.hex()
        api = Http(patroni.databases[first_primary].api_port)
        eventually("a new setting", lambda: api("PATCH /config", {"ttl": 25}).status == 200)
        patroni.stop(first_standby)
        patroni.switch_over()
        patroni.check()

        lose_all_data(installation)
        databases = patroni.databases.values()
        eventually("the primary is demoted", lambda: not any(one.is_primary for one in databases))
        primary = last_primary(patroni)
        assert primary == patroni.primary.name
        patroni.stop(*patroni.databases.keys() - {first_standby})
        restore = [word.replace("$cluster_id", cluster_id) for word in arguments(RESTORE)]
        installation.command(*restore, "--yes", cluster_id)
        installation.connect()
        patroni.start(primary)
        eventually("the last primary leads", lambda: patroni.databases[primary].is_primary)
        patroni.start(*patroni.databases.keys() - {primary})

        patroni.roles()
        patroni.check()
        settings = json.loads(patroni.value("config"))
        assert settings["ttl"] == 25 and settings["synchronous_mode_strict"]
    assert not installation.report.violations
