"""No way to deploy keeps the data only in memory without saying so."""

import re
import shutil
from pathlib import Path
from typing import Any

import pytest

from tests.suites.deployment.chart import CHART, parent_chart, templated
from tests.suites.deployment.manifests import (
    ROOT,
    environment_of,
    kustomized,
    pod_specs,
    rendered,
    run,
)

needs_helm = pytest.mark.skipif(shutil.which("helm") is None, reason="helm is not installed")


def pods_that_accept_memory(among: list[dict[str, Any]]) -> list[str]:
    """The containers' names in the pods that have RAFTUDP_IN_MEMORY."""
    pods = [pod for pod in pod_specs(among).values() if "RAFTUDP_IN_MEMORY" in str(pod)]
    assert all(environment_of(pod)["RAFTUDP_IN_MEMORY"] == "true" for pod in pods)
    return [pod["containers"][0]["name"] for pod in pods]


@needs_helm
@pytest.mark.parametrize(
    "options",
    [
        (),
        ("--is-upgrade",),
        ("--set=plainManifests=true",),
        ("--set=persistence.enabled=null",),
        ("--set-string=persistence.enabled=false", "--skip-schema-validation"),
    ],
)
def test_the_chart_needs_a_choice(options: tuple[str, ...]) -> None:
    done = run("helm", "template", "a", str(CHART), *options)

    assert done.returncode == 1
    choices = re.findall(r"--set (\S+)", done.stderr)
    assert choices == ["persistence.enabled=true", "persistence.enabled=false"]


@needs_helm
def test_a_text_is_no_choice() -> None:
    """In a template, the text "false" counts as true."""
    done = run("helm", "template", "a", str(CHART), "--set-string=persistence.enabled=false")

    assert done.returncode == 1
    assert "boolean" in done.stderr


@needs_helm
def test_the_chart_passes_lint_without_values() -> None:
    done = run("helm", "lint", "--strict", str(CHART))

    assert done.returncode == 0, done.stdout


@needs_helm
def test_a_parent_chart_is_told_the_whole_name_of_the_value(tmp_path: Path) -> None:
    (parent_chart(tmp_path) / "values.yaml").write_text(
        "orders: {fullnameOverride: orders, persistence: {enabled: true}}"
    )

    done = run("helm", "template", "a", str(tmp_path))
    choices = re.findall(r"--set (\S+)", done.stderr)
    assert choices == ["users.persistence.enabled=true", "users.persistence.enabled=false"]

    assert pods_that_accept_memory(templated(choices[1], chart=tmp_path)) == ["init"]


@needs_helm
def test_the_job_of_the_chart_accepts_memory_only_without_volumes() -> None:
    in_memory = templated("persistence.enabled=false")
    assert pods_that_accept_memory(in_memory) == ["init"]
    assert pods_that_accept_memory(templated("persistence.enabled=true")) == []


def test_the_job_of_the_manifests_accepts_memory_only_without_volumes() -> None:
    assert pods_that_accept_memory(kustomized("base")) == ["init"]
    assert pods_that_accept_memory(rendered()) == ["init"]

    assert pods_that_accept_memory(kustomized("overlays/volumes")) == []
    assert pods_that_accept_memory(rendered("--volumes")) == []


def test_each_printed_installation_has_a_choice() -> None:
    """In the command, or in its file of values."""
    pages = [*ROOT.glob("raftudp/docs/**/*.md"), *ROOT.glob("deploy/**/*.md"), ROOT / "README.md"]
    text = "".join(page.read_text() for page in pages).replace("\\\n", "")
    commands = re.findall(r"helm (?:install|template) [^`\n]*(?:deploy/chart|CHART|oci:).*", text)

    assert commands
    assert [
        one for one in commands if not re.search(r"persistence.enabled=|values.yaml", one)
    ] == []


@needs_helm
@pytest.mark.parametrize(
    "values", ["image.tag=1", "persistence.enabled=true,prometheusRule.enabled=true"]
)
def test_the_advice_for_an_upgrade_keeps_the_other_values(values: str) -> None:
    """`helm install` has no such option."""
    command = ("helm", "template", "a", str(CHART), f"--set={values}")

    told = run(*command, "--is-upgrade").stderr
    assert told.count("--reset-then-reuse-values --set ") == told.count("--set ") > 0

    assert "reuse-values" not in run(*command).stderr
