"""Restores while Patroni is stopped, and after a total loss. In test_soak.py it keeps running."""

import json
import re
import shlex
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from typing import NamedTuple

import pytest

from raftudp.diagnosis.commands import UNKNOWN_BACKUP
from tests.suites.integration.cluster_status import answers
from tests.suites.integration.http_gateway.callers import Http
from tests.suites.integration.released_version import NEW
from tests.suites.manual import CodeBlock, block, blocks
from tests.suites.programs.soak.installation import Installation
from tests.suites.programs.soak.patroni import KEYS, Patroni, arguments
from tests.suites.programs.soak.report import eventually

GUIDE = "guides/etcd/patroni.md"
RESTORE, LIST, FAILOVER = blocks(GUIDE, section="Restore after a total loss")
(RESTORE_IN_USE,) = blocks(GUIDE, section="Restore a cluster in use")
WAITS = "i am not the healthiest node|waiting for leader to bootstrap"
LEADS = "promoted self|acquired session lock|trying to bootstrap a new|the leader with the lock"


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


def patronictl(patroni: Patroni, step: CodeBlock, option: str, primary: str = "") -> str:
    words = step.text.replace("$scope", "test").replace("$primary", primary).split()[1:]
    file = patroni.databases["pg-0"].directory / "patroni.yml"
    command = [sys.executable, "-c", "from patroni.ctl import ctl; ctl()", "-c", file, *words]
    return subprocess.check_output([*command, option], text=True)


class Position(NamedTuple):
    """The guide promotes the member with the highest one."""

    timeline: int
    lsn: tuple[int, ...]


def position_in(row: dict) -> Position:
    lsns = [row[name] for name in ("Receive LSN", "Replay LSN") if "/" in row.get(name, "")]
    return Position(row["TL"], max(tuple(int(part, 16) for part in one.split("/")) for one in lsns))


def positions(patroni: Patroni, *names: str) -> dict[str, Position]:
    """Repeat the guide's list until it has these members, and no longer changes."""
    lists: list[dict[str, Position]] = [{}]

    def is_stable() -> bool:
        time.sleep(1)  # Patroni's loop_wait
        rows = json.loads(patronictl(patroni, LIST, "--format=json"))
        lists.append({row["Member"]: position_in(row) for row in rows if row.get("TL")})
        return lists[-1] == lists[-2] and lists[-1].keys() >= set(names)

    eventually("the list no longer changes", is_stable)
    return lists[-1]


def promote_highest(patroni: Patroni, members: dict[str, Position]) -> str:
    name = max(members, key=members.__getitem__)
    patronictl(patroni, FAILOVER, "--force", name)
    eventually("the chosen member leads", lambda: patroni.databases[name].is_primary)
    return name


@pytest.fixture(scope="module")
def patroni(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Patroni]:
    with (
        Installation(tmp_path_factory.mktemp("patroni"), NEW).running() as installation,
        Patroni(installation).running() as running,
    ):
        yield running


def settings_of(patroni: Patroni) -> dict:
    return json.loads(patroni.value("config"))


def configure(patroni: Patroni, **settings: object) -> None:
    """Returns when the primary has saved the settings."""
    primary = patroni.databases[patroni.value("leader")]
    eventually("a setting", lambda: Http(primary.api_port)("PATCH /config", settings).status == 200)
    file = primary.directory / "data/patroni.dynamic.json"
    eventually("it is saved", lambda: settings.items() <= json.loads(file.read_text()).items())


def outdate_backup(patroni: Patroni) -> tuple[str, str, str]:
    """Make a backup whose keys name a primary that lacks rows, and lack a later setting. Returns
    that stopped member, the primary and the standby.
    """
    installation = patroni.installation
    former, _ = patroni.roles()
    installation.command(*arguments(block(GUIDE, "raftudp backup")))
    installation.client.put("later", "")
    configure(patroni, ttl=settings_of(patroni)["ttl"] + 1)
    patroni.switch_over()
    patroni.stop(former)
    primary, standby = patroni.roles()
    patroni.check()
    return former, primary, standby


def check(patroni: Patroni, settings: dict) -> None:
    patroni.check()
    installation = patroni.installation
    assert not installation.report.violations and not installation.client.get("later")
    assert settings_of(patroni) == settings


def require_waiting(patroni: Patroni, name: str) -> None:
    """The member decides twice not to lead."""
    database = patroni.databases[name]
    log = database.directory / "patroni.log"
    start = len(log.read_text())

    def decisions() -> list[str]:
        return re.findall(f"{WAITS}|{LEADS}", log.read_text()[start:])

    eventually(f"{name} decides", lambda: len(decisions()) >= 2)
    assert not re.search(LEADS, str(decisions())) and not patroni.value("leader")


@pytest.mark.timeout(900)
@pytest.mark.release
def test_a_restore_while_patroni_is_stopped(patroni: Patroni) -> None:
    installation = patroni.installation
    lease = installation.client.get(KEYS + "leader").lease
    former, primary, standby = outdate_backup(patroni)
    settings = settings_of(patroni)
    patroni.stop(primary, standby)
    eventually("the old leader's lease ends", lambda: lease not in installation.client.leases())
    installation.command(*arguments(RESTORE_IN_USE), "--yes", installation.client.cluster_id.hex())
    assert patroni.value("leader") != former
    patroni.start(former, primary, standby)
    patroni.roles()
    check(patroni, settings)


@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("way", "first", "mode"),
    [
        ("advice-of-why", "former", True),
        *(
            pytest.param(*case, marks=pytest.mark.release)
            for case in [
                ("new-machines", "empty", False),
                ("guide", "standby", True),
                ("keep", "empty", True),
                ("in-place", "former", False),
                ("guide", "standby", False),
                ("guide", "former", "quorum"),
            ]
        ),
    ],
)
def test_patroni_waits_after_a_total_loss(
    patroni: Patroni, way: str, first: str, mode: bool | str
) -> None:
    """`first` runs before the restore. Then the others start, and the last primary is the last."""
    installation = patroni.installation
    cluster_id = installation.client.cluster_id.hex()
    patroni.roles()
    configure(patroni, maximum_lag_on_failover=2**63 - 1)  # even "no limit" must not help a member
    former, primary, standby = outdate_backup(patroni)
    configure(patroni, synchronous_mode=mode)
    settings = settings_of(patroni)
    patroni.kill(primary, standby)  # without a store, a shutdown waits for timeouts
    if first == "empty":
        shutil.rmtree(patroni.databases[former].directory / "data")
    order = [standby, former] if first == "standby" else [former, standby]

    if way == "in-place":
        for lease in installation.client.leases():
            installation.client.revoke_lease(lease)
        installation.client.delete_prefix(KEYS)
        installation.command(*arguments(RESTORE_IN_USE), "--yes", cluster_id)
        patroni.start(order[0])
    else:
        lose_all_data(installation, has_marker=way != "new-machines")
        patroni.start(order[0])
        restore = [word.replace("$cluster_id", cluster_id) for word in arguments(RESTORE)]
        if way == "advice-of-why":
            restore = advice_of_why(installation)
        elif way == "new-machines":
            restore = arguments(RESTORE_IN_USE)
        keep = ["--keep", "/service/"] if way == "keep" else []
        installation.command(*restore, *keep, "--yes", cluster_id)
        installation.connect()
    printed = (installation.directory / "commands.log").read_text()
    assert printed.rstrip().endswith("\npatronictl failover test --candidate MEMBER")
    require_waiting(patroni, order[0])
    patroni.start(order[1], primary)
    require_waiting(patroni, order[1])
    require_waiting(patroni, primary)

    primary = promote_highest(patroni, positions(patroni, primary, standby))
    check(patroni, settings)

    configure(patroni, synchronous_mode=True)
    patroni.roles()
    patroni.stop(primary)  # the others choose a leader by themselves
    patroni.check()
    patroni.start(primary)
    assert not installation.report.violations


@pytest.mark.timeout(900)
@pytest.mark.release
def test_the_timeline_decides_if_the_primary_is_lost_too(patroni: Patroni) -> None:
    """Of the two that survive, the former primary has the higher LSN, and lacks committed rows."""
    installation = patroni.installation
    former, _ = patroni.roles()
    cluster_id = installation.client.cluster_id.hex()
    installation.command(*arguments(block(GUIDE, "raftudp backup")))
    standbys = sorted(patroni.databases.keys() - {former})
    # Without its Patroni, the primary does not withdraw the name of its synchronous standby.
    patroni.pause(former)
    patroni.kill(*standbys)
    for _ in range(3):
        query = "select pg_logical_emit_message(false, '', ''), pg_switch_wal()"
        assert patroni.databases[former].query(query)
    patroni.kill(former)
    patroni.start(*standbys)
    primary, standby = patroni.roles()
    patroni.check()

    patroni.kill(primary)
    shutil.rmtree(patroni.databases[primary].directory / "data", ignore_errors=True)
    lose_all_data(installation, has_marker=True)
    restore = [word.replace("$cluster_id", cluster_id) for word in arguments(RESTORE)]
    installation.command(*restore, "--yes", cluster_id)
    installation.connect()
    patroni.start(former)
    members = positions(patroni, former, standby)
    assert members[former].lsn > members[standby].lsn
    assert promote_highest(patroni, members) == standby
    patroni.start(primary)
    patroni.check()
    assert not installation.report.violations
