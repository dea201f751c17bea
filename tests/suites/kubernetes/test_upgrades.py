"""A cluster without volumes comes from an earlier release, with its chart, and goes back."""

from collections.abc import Callable
from pathlib import Path

import pytest

from raftudp import __version__
from tests.suites.integration.released_version import LEVELS
from tests.suites.kubernetes.cluster import TAG
from tests.suites.kubernetes.conftest import image_of, namespace
from tests.suites.kubernetes.gateway import forwarded
from tests.suites.kubernetes.load import Load
from tests.suites.kubernetes.release import WAIT, Release, needs_helm
from tests.suites.manual import block
from tests.suites.released.sources import LAST_AT_FLOOR, PREVIOUS

pytestmark = [pytest.mark.release, pytest.mark.timeout(1200), needs_helm]
UPGRADE = "guides/operate/upgrade.md"
IN_MEMORY = "--set persistence.enabled=false"


def check_runs(release: Release, version: str, creator: str) -> None:
    """The rollout ends with this version. The data is there, at the level of its `creator`."""
    release.wait_for_version(version)
    assert release.shell("get kept")[0]["value"] == "yes"
    assert release.shell("level")[0]["level"] == max(LEVELS[creator])

    with forwarded(release, release.name) as gateway:
        assert gateway.curl("keys/kept") == "yes"


@pytest.mark.parametrize("old", [LAST_AT_FLOOR, PREVIOUS])
def test_an_upgrade_and_a_rollback_under_load(
    old: str, images: None, tmp_path: Path, tell: Callable[[str], None]
) -> None:
    """Each new pod gets the data from pods of the other version."""
    source = tmp_path / "previous"
    # Only the chart of 0.11 has a default for the storage.
    relies_on_default = old == LAST_AT_FLOOR
    storage = "" if relies_on_default else "persistence.enabled=false"

    with image_of(old, source), namespace(made=True) as found:
        release = Release(found.namespace, "old")
        release.chart = str(source / "deploy/chart")
        release.install("--set", f"image.tag={TAG}-{old}", *WAIT, storage=storage)
        release.shell("put kept yes")
        release.chart = Release.chart

        # The load runs in the shell's pod, which must outlast both rollouts.
        release.client = f"deploy/{release.name}-shell"
        release.kubectl("rollout", "pause", release.client)

        with Load(release, tmp_path / "load") as load:
            upgrade = block(UPGRADE, "image.tag=").commands
            if relies_on_default:
                assert IN_MEMORY in release.follow(upgrade, check=False, tag=TAG)
                check_runs(release, old, old)
                upgrade = upgrade.replace("--set-string", f"{IN_MEMORY} --set-string")

            release.follow(upgrade, tag=TAG)
            check_runs(release, __version__, old)

            release.follow(block(UPGRADE, "helm rollback"), revision="1")
            check_runs(release, old, old)

        tell(load.check())


@pytest.mark.parametrize("old", [LAST_AT_FLOOR, PREVIOUS])
def test_the_chart_creates_a_cluster_with_an_earlier_image(
    old: str, images: None, tmp_path: Path
) -> None:
    """That is the way to restore a backup and still be able to go back."""
    with image_of(old, tmp_path), namespace(made=True) as found:
        release = Release(found.namespace, "mixed")
        release.install("--set", f"image.tag={TAG}-{old}", "--wait-for-jobs", *WAIT)
        release.shell("put kept yes")

        check_runs(release, old, old)
        log = release.kubectl("logs", "-l", f"app={release.name}-founding", "--tail=-1")
        assert "was created" in log
        assert "IN_MEMORY" not in log
