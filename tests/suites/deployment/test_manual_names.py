"""Each `kubectl` command of the manual fits both deployments, or its page gives the other names."""

import json
import re
import shutil
from collections.abc import Iterator
from typing import Any

import pytest

from tests.suites.deployment.chart import templated
from tests.suites.deployment.manifests import DEPLOY, find, objects
from tests.suites.manual import DOCS, GUIDES, blocks

pytestmark = pytest.mark.skipif(shutil.which("helm") is None, reason="helm is not installed")
ONE_DEPLOYMENT = {
    "../../README.md": "plain",
    "tutorials/kubernetes.md": "plain",
    "guides/kubernetes/kubectl.md": "plain",
    "guides/etcd/move.md": "helm",
    "guides/kubernetes/helm.md": "helm",
    "../../deploy/chart/README.md": "helm",
}
"""These pages begin with the installation that their commands use."""
NAME = re.compile(
    r"\b(?:(?:statefulset|deploy)/(?:raftudp|ss)\b(?!\.yaml)[\w-]*|app=[\w-]+"
    r"|(?:raft-)?(?:raftudp|ss)-(?!shell)[\w-]+|c1\b)"
)
Deployments = dict[str, dict[str, str]]


def names_by_role(found: list[dict[str, Any]]) -> dict[str, str]:
    """The names in a deployment. The same role can have another name in the other deployment."""
    names = {name: name for name in re.findall(r'"(raftudp-[a-z-]+)"', json.dumps(found))}
    for one in found:
        name = one["metadata"]["name"]
        if one["kind"] == "Deployment":
            names[f"deploy/{name}"] = f"deploy/{name}"
        if label := one["metadata"].get("labels", {}).get("app"):
            names[f"app={label}"] = f"app={label}"
        if one["kind"] == "Pod":
            names["shell"] = name
    names.setdefault("shell", names.get("deploy/raftudp-shell", ""))

    (replicas,) = (one for one in found if one["kind"] == "StatefulSet")
    name = replicas["metadata"]["name"]
    service = find(found, "Service", replicas["spec"]["serviceName"])
    names["replicas"] = f"statefulset/{name}"
    names["label"] = f"app={service['spec']['selector']['app']}"
    names["service"] = service["metadata"]["name"]
    for number in range(7):
        names[f"pod {number}"] = f"{name}-{number}"
        names[f"claim {number}"] = f"raft-{name}-{number}"
    return names


@pytest.fixture(scope="module")
def deployments() -> Deployments:
    return {
        "helm": names_by_role(templated("backup.enabled=true", release="raftudp")),
        "plain": names_by_role(objects((DEPLOY / "raftudp.yaml").read_text())),
    }


def commands_of(page: str) -> Iterator[tuple[str, str, bool]]:
    """Each command, the page's text before it, and whether its block needs Helm."""
    text = (DOCS / page).read_text()
    for found in re.finditer(r"`(kubectl [^`]*)`", text):
        yield found[1], text[: found.start()], False

    for one in blocks(page):
        needs_helm = re.search(r"(?m)^helm ", one.commands) is not None
        for line in one.commands.splitlines():
            if "kubectl " in line:
                yield line, text[: text.index(line)], needs_helm


def is_explained(name: str, other: str, before: str) -> bool:
    """Whether a paragraph gives both names. One numbered name stands for all numbers."""
    patterns = [
        "`" + re.sub(r"-\d$", r"-\\d", each.removeprefix("statefulset/")) + "`"
        for each in (name, other)
    ]
    paragraphs = [each for each in before.split("\n\n") if re.search("With(out)? Helm", each)]
    return any(all(re.search(pattern, each) for pattern in patterns) for each in paragraphs)


def test_each_name_exists_or_is_explained(deployments: Deployments) -> None:
    wrong: list[str] = []
    for page in sorted({*GUIDES, *ONE_DEPLOYMENT}):
        for command, before, needs_helm in commands_of(page):
            if "--namespace default --ignore-not-found" in command:
                continue  # the move to Helm deletes the objects of the other deployment
            only = "helm" if needs_helm else ONE_DEPLOYMENT.get(page)
            kinds = [only] if only else list(deployments)
            wrong += [
                f"{page}: {name} is not in the {kind} deployment: {command}"
                for name in NAME.findall(command.replace("statefulset ", "statefulset/"))
                for kind in kinds
                if not fits(name, kind, before, deployments)
            ]
    assert not wrong, "\n".join(wrong)


def fits(name: str, kind: str, before: str, deployments: Deployments) -> bool:
    """Whether a deployment has this name, or the text before gives its own name for the role."""
    own = deployments[kind]
    if name in own.values():
        return True
    roles = {role for names in deployments.values() for role in names if names[role] == name}
    return any(is_explained(name, own[role], before) for role in roles & own.keys())
