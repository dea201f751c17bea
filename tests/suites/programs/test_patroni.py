"""Restores while Patroni is stopped, and after a total loss. In test_soak.py it keeps running."""

from __future__ import annotations

import json
import shlex
import subprocess
import sys
from collections.abc import Iterator

import pytest

from raftudp.diagnosis.commands import UNKNOWN_BACKUP
from tests.suites.integration.cluster_status import answers
from tests.suites.integration.http_gateway.callers import Http
from tests.suites.integration.released_version import NEW
from tests.suites.manual import block, blocks
from tests.suites.programs.soak.installation import Installation
from tests.suites.programs.soak.patroni import KEYS, Patroni, arguments
from tests.suites.programs.soak.report import eventually

GUIDE = "guides/etcd/patroni.md"
LOG_LINE, RESTORE = blocks(GUIDE, section="Restore after a total loss")
(RESTORE_IN_USE,) = blocks(GUIDE, section="Restore a cluster in use")


def lose_all_data(installation: Installation, *, has_marker: bool) -> None:
    for name in installation.members:
        installation.wipe(name)
    if not has_marker:
        installation.replicas.marker_file.unlink()
    for name in installation.members:
        installation.start(name)
    states = ["total-loss" if has_marker else "unformed"] * 3
    eventually(
        "the replicas are empty",
        lambda: [one.state for one in answers(installation.client).values()] == states,
    )


def advice_of_why(installation: Installation) -> list[str]:
    environment = installation.environment() | {"RAFTUDP_SERVERS": installation.member_addresses()}
    command = [sys.executable, "-m", "raftudp", "why", "--json"]
    done = subprocess.run(command, env=environment, capture_output=True, check=False)
    words = shlex.split(json.loads(done.stdout)["command"].replace(UNKNOWN_BACKUP, "monday"))
    return words[words.index("restore") :]


def last_primary(patroni: Patroni) -> str:
    """According to Patroni's logs, whose lines begin with the time."""
    text = LOG_LINE.text.strip()
    return max(
        (line, name)
        for name, database in patroni.databases.items()
        for line in (database.directory / "patroni.log").read_text().splitlines()
        if text in line
    )[1]


@pytest.fixture(scope="module")
def patroni(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Patroni]:
    with (
        Installation(tmp_path_factory.mktemp("patroni"), NEW).running() as installation,
        Patroni(installation).running() as running,
    ):
        yield running


@pytest.mark.timeout(900)
@pytest.mark.parametrize("case", ["stopped", "advice-of-why", "new-machines", "mistyped-prefix"])
def test_no_row_is_lost(patroni: Patroni, case: str) -> None:
    """The backup's keys name a primary that lacks rows. A later setting remains."""
    installation = patroni.installation
    cluster_id, (former, _) = installation.client.cluster_id.hex(), patroni.roles()
    installation.command(*arguments(block(GUIDE, "raftudp backup")))
    lease = installation.client.get(KEYS + "leader").lease
    installation.client.put("later", "")
    api, ttl = Http(patroni.databases[former].api_port), json.loads(patroni.value("config"))["ttl"]
    eventually("a new setting", lambda: api("PATCH /config", {"ttl": ttl + 1}).status == 200)
    patroni.switch_over()
    patroni.stop(former)
    primary, standby = patroni.roles()
    patroni.check()

    if case == "stopped":
        patroni.stop(primary, standby)
        eventually("the old leader's lease ends", lambda: lease not in installation.client.leases())
        installation.command(*arguments(RESTORE_IN_USE), "--yes", cluster_id)
        assert patroni.value("leader") != former
        patroni.start(former, primary, standby)
    else:
        lose_all_data(installation, has_marker=case != "new-machines")
        if case == "advice-of-why":
            eventually("the primary is demoted", lambda: not patroni.databases[primary].is_primary)
            restore = advice_of_why(installation)
        else:
            restore = [word.replace("$cluster_id", cluster_id) for word in arguments(RESTORE)]
            restore += ["--keep", "service/"] * (case == "mistyped-prefix")
        assert last_primary(patroni) == primary
        patroni.kill(primary, standby)  # without a store, a shutdown waits for timeouts
        installation.command(*restore, "--yes", cluster_id)
        installation.connect()
        assert not patroni.value("sync")
        patroni.start(primary)
        eventually("the last primary leads", lambda: patroni.databases[primary].is_primary)
        patroni.start(former, standby)

    patroni.roles()
    patroni.check()
    assert not installation.report.violations and not installation.client.get("later")
    settings = json.loads(patroni.value("config"))
    assert settings["ttl"] == ttl + 1 and settings["synchronous_mode_strict"]
