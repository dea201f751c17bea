"""A cluster without volumes comes from an older release, with the charts of the real releases."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from raftudp import __version__
from raftudp.feature_level import FLOOR
from tests.suites.kubernetes.cluster import TAG
from tests.suites.kubernetes.conftest import image_of, namespace
from tests.suites.kubernetes.gateway import forwarded
from tests.suites.kubernetes.release import WAIT, Release, needs_helm
from tests.suites.kubernetes.user import changed, paste
from tests.suites.manual import block
from tests.suites.released.sources import PREVIOUS, TOO_OLD

pytestmark = [pytest.mark.release, pytest.mark.timeout(1200), needs_helm]


@pytest.fixture(scope="module")
def sources(images: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """A folder for each of two releases, with its chart. Their images are in the registry."""
    directory = tmp_path_factory.mktemp("releases")
    with image_of(TOO_OLD, directory / TOO_OLD), image_of(PREVIOUS, directory / PREVIOUS):
        yield directory


@pytest.fixture(scope="module")
def release(sources: Path) -> Iterator[Release]:
    """The tests change it one after the other."""
    with namespace(made=True) as found:
        release = Release(found.namespace, "old")
        release.chart = str(sources / TOO_OLD / "deploy/chart")
        release.install("--set", f"image.tag={TAG}-{TOO_OLD}", *WAIT)
        release.shell("put kept yes")
        yield release


def check_runs(release: Release, version: str) -> None:
    """The rollout ends with this version, and the data is there."""
    release.wait_for_version(version)
    assert release.shell("get kept")[0]["value"] == "yes"


def test_a_rollout_that_skips_a_release_stops_and_goes_back(release: Release) -> None:
    """Helm refuses it. If it is forced, the other replicas continue."""
    before = release.ready_pods()
    *others, last = release.replicas()
    release.chart = Release.chart
    with pytest.raises(AssertionError, match=f"Upgrade to {PREVIOUS} first"):
        release.upgrade("--set", f"image.tag={TAG}")
    release.upgrade("--set", f"image.tag={TAG},force=true")
    release.wait_for_output(f"Install version {PREVIOUS}", "describe", "pod", last)
    release.shell("put meanwhile yes")

    def started_gateways() -> set[tuple[str, bool]]:
        told = release.kubectl("get", "pods", "-l", f"app={release.name}-http", "-o", "json")
        return {
            (pod["spec"]["containers"][0]["image"].rpartition(":")[2], container["ready"])
            for pod in json.loads(told)["items"]
            for container in pod["status"].get("containerStatuses", ())
            if container.get("started")
        }

    continues = TOO_OLD not in ("0.9.0", "0.10.0")  # these gateways wait for the new replica too
    expected = {(f"{TAG}-{TOO_OLD}", continues), (TAG, False)}
    release.wait_for("both gateways", started_gateways, lambda seen: seen == expected)
    assert release.pods()[last].is_ready is False
    release.roll_back()
    check_runs(release, TOO_OLD)
    assert all(release.pods()[name] == before[name] for name in others)
    with forwarded(release, release.name) as gateway:
        assert gateway.curl("keys/meanwhile") == "yes"


def test_the_way_through_the_previous_release(release: Release, sources: Path) -> None:
    """Nobody has to raise the feature level."""
    release.chart = str(sources / PREVIOUS / "deploy/chart")
    steps = block("reference/older-releases.md", "helm upgrade")
    paste(release.adapted(changed(steps, {PREVIOUS: f"{TAG}-{PREVIOUS}"})), sources / PREVIOUS)
    check_runs(release, PREVIOUS)
    release.chart = Release.chart
    release.follow(block("guides/operate/upgrade.md", "helm upgrade"), tag=TAG)
    check_runs(release, __version__)
    assert release.shell("level")[0]["level"] == FLOOR
    with forwarded(release, release.name) as gateway:
        assert gateway.curl("keys/kept") == "yes"
