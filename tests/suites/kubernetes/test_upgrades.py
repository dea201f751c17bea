"""A cluster without volumes comes from the previous release, with its chart, and goes back."""

from collections.abc import Callable
from pathlib import Path

import pytest

from raftudp import __version__
from tests.suites.kubernetes.cluster import TAG
from tests.suites.kubernetes.conftest import image_of, namespace
from tests.suites.kubernetes.gateway import forwarded
from tests.suites.kubernetes.load import Load
from tests.suites.kubernetes.release import WAIT, Release, needs_helm
from tests.suites.manual import block
from tests.suites.released.sources import PREVIOUS, PREVIOUS_LEVEL

pytestmark = [pytest.mark.release, pytest.mark.timeout(1200), needs_helm]
UPGRADE = "guides/operate/upgrade.md"


def check_runs(release: Release, version: str) -> None:
    """The rollout ends with this version. The data is there, at the previous release's level."""
    release.wait_for_version(version)
    assert release.shell("get kept")[0]["value"] == "yes"
    assert release.shell("level")[0]["level"] == PREVIOUS_LEVEL

    with forwarded(release, release.name) as gateway:
        assert gateway.curl("keys/kept") == "yes"


def test_an_upgrade_and_a_rollback_under_load(
    images: None, tmp_path: Path, tell: Callable[[str], None]
) -> None:
    """Each new pod gets the data from pods of the other version."""
    source = tmp_path / "previous"

    with image_of(PREVIOUS, source), namespace(made=True) as found:
        release = Release(found.namespace, "old")
        release.chart = str(source / "deploy/chart")
        release.install("--set", f"image.tag={TAG}-{PREVIOUS}", *WAIT)
        release.shell("put kept yes")
        release.chart = Release.chart

        # The load runs in the shell's pod, which must outlast both rollouts.
        release.client = f"deploy/{release.name}-shell"
        release.kubectl("rollout", "pause", release.client)

        with Load(release, tmp_path / "load") as load:
            release.follow(block(UPGRADE, "image.tag="), tag=TAG)
            check_runs(release, __version__)

            release.follow(block(UPGRADE, "helm rollback"), revision="1")
            check_runs(release, PREVIOUS)

        tell(load.check())


def test_the_chart_creates_a_cluster_with_an_earlier_image(images: None, tmp_path: Path) -> None:
    """That is the way to restore a backup and still be able to go back."""
    with image_of(PREVIOUS, tmp_path), namespace(made=True) as found:
        release = Release(found.namespace, "mixed")
        release.install("--set", f"image.tag={TAG}-{PREVIOUS}", "--wait-for-jobs", *WAIT)
        release.shell("put kept yes")

        check_runs(release, PREVIOUS)
        log = release.kubectl("logs", "-l", f"app={release.name}-founding", "--tail=-1")
        assert "was created" in log
        assert "IN_MEMORY" not in log
