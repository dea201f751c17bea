"""A cluster with Helm and volumes: upgrades, the way back, a crash and a restore.

Except for the rollbacks, the tests change one cluster, one after the other.
"""

import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from raftudp import __version__
from raftudp.feature_level import LEVEL_SUPPORTED
from raftudp.operations.administration.backup_file import items
from tests.suites.kubernetes.cluster import TAG, TIMEOUT_S
from tests.suites.kubernetes.conftest import image_of, namespace
from tests.suites.kubernetes.gateway import forwarded
from tests.suites.kubernetes.load import Load
from tests.suites.kubernetes.release import WAIT, Release, needs_helm
from tests.suites.manual import CodeBlock, block
from tests.suites.released.sources import PREVIOUS, PREVIOUS_LEVEL

pytestmark = [pytest.mark.timeout(1200), needs_helm]
UPGRADE = block("guides/operate/upgrade.md", "helm upgrade")
ROLLBACK = block("guides/operate/upgrade.md", "helm rollback")
STATUS = block("guides/operate/upgrade.md", "status --json")


@contextmanager
def installed(version: str, source: Path) -> Iterator[Release]:
    """An earlier release, with its own chart. Commands run in the shell's pod."""
    with image_of(version, source), namespace(made=True) as found:
        found.restrict_pods()
        release = Release(found.namespace, "store")
        release.chart = str(source / "deploy/chart")
        release.client = f"deploy/{release.name}-shell"
        release.install("--set", f"image.tag={TAG}-{version},persistence.enabled=true", *WAIT)
        release.wait_for_version(version)
        release.chart = Release.chart
        yield release


@pytest.fixture(scope="module")
def release(images: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Release]:
    with installed(PREVIOUS, tmp_path_factory.mktemp("previous")) as found:
        yield found


def change_version(release: Release, commands: CodeBlock, version: str) -> None:
    """After these commands, the guide's check must show this version for each replica."""
    old_shell = release.kubectl("get", "pods", "-l", f"app={release.name}-shell", "-o", "name")
    release.follow(commands, tag=TAG, revision="1")

    def versions() -> list[str]:
        lines = release.follow(STATUS, check=False).splitlines()
        return [json.loads(line)["version"] for line in lines if '"version":' in line]

    seen = release.wait_for("three answers", versions, lambda seen: len(seen) == 3)
    assert all(each.startswith(version) for each in seen), seen
    # Until it is gone, kubectl may run commands in it.
    release.wait_for_output("NotFound", "get", old_shell.strip())
    release.kubectl("rollout", "status", release.client, f"--timeout={TIMEOUT_S:.0f}s")
    release.wait_for_version(version)


@pytest.mark.release
def test_an_upgrade_and_a_rollback_change_the_version(images: None, tmp_path: Path) -> None:
    """A release with volumes needs no new value. A write of the new version survives the way
    back.
    """
    with installed(PREVIOUS, tmp_path) as own:
        with pytest.raises(AssertionError, match=r"--set persistence\.enabled=true"):
            own.upgrade("--set", "persistence.enabled=false")

        change_version(own, UPGRADE, __version__)
        own.shell("put upgraded yes")
        change_version(own, ROLLBACK, PREVIOUS)
        assert own.shell("get upgraded")[0]["value"] == "yes"


def test_an_upgrade_keeps_data_key_and_instances(release: Release) -> None:
    """The cluster can go back until its administrator raises the feature level."""
    release.shell("put upgraded yes")
    before = release.instance_ids(), release.key()
    change_version(release, UPGRADE, __version__)
    assert (release.instance_ids(), release.key()) == before
    assert release.shell("level")[0]["level"] == PREVIOUS_LEVEL
    assert release.shell("level raise --yes")[0]["level"] == LEVEL_SUPPORTED
    with forwarded(release, release.name) as gateway:
        assert gateway.curl("keys/upgraded") == "yes"


def test_all_three_killed_at_once_come_back_with_the_data(
    release: Release, tmp_path: Path, tell: Callable[[str], None]
) -> None:
    """Under load.

    Each continues as the same instance, without an administrator. Requests from that time are
    answered later.
    """
    before = release.instance_ids()
    pods = release.ready_pods()
    with Load(release, tmp_path / "three") as load:
        release.kill(*pods)
        release.wait_until_replaced(pods, *pods)
    assert release.instance_ids() == before
    tell(load.check())


def test_a_backup_is_made_and_restored(release: Release) -> None:
    """The pod's file system is read-only, so standard output and input are used."""
    with pytest.raises(AssertionError, match="-- raftudp backup - > FILE"):
        release.kubectl("exec", release.client, "--", "raftudp", "backup", "monday")
    release.shell("submit write kept 1", "submit write removed 1")
    assert "complete" in release.follow(block("guides/operate/back-up.md", "> monday"))
    release.shell("submit write kept 2", "submit delete removed")
    release.follow(block("guides/operate/back-up.md", "> before-restore"))
    before = {item.key: item.value for item in items(release.home / "before-restore")}
    assert before[b"kept"] == b"2"
    kept, removed = release.shell("submit read kept", "submit read removed")
    assert (kept["value"], removed["value"]) == ("1", "1")
