"""The manifests, as kustomize and the script render them."""

import os
import subprocess
from pathlib import Path
from typing import Any

import yaml

from tests.child_programs import run_program

ROOT = Path(__file__).resolve().parents[3]
DEPLOY = ROOT / "deploy"


def run(*words: str) -> subprocess.CompletedProcess[str]:
    """Run a command that may fail."""
    # Helm, kubectl and promtool would spend a fifth of their short lives collecting garbage.
    environment = os.environ | {"GOGC": "800", "GOMAXPROCS": "1"}
    return run_program(words, cwd=ROOT, env=environment)


def kustomized(layer: str) -> list[dict[str, Any]]:
    """The objects of `deploy/LAYER`."""
    done = run("kubectl", "kustomize", str(DEPLOY / layer))
    assert done.returncode == 0, done.stderr
    return objects(done.stdout)


def rendered(*options: str) -> list[dict[str, Any]]:
    """The objects that `deployCluster.sh --render` writes."""
    done = run(str(DEPLOY / "deployCluster.sh"), "--render", "-", *options)
    assert done.returncode == 0, done.stderr
    return objects(done.stdout)


def objects(text: str) -> list[dict[str, Any]]:
    """The objects in a file with several."""
    return [one for one in yaml.load_all(text, yaml.CSafeLoader) if one is not None]


def in_namespace(among: list[dict[str, Any]], namespace: str) -> list[dict[str, Any]]:
    """The same objects, each in this namespace."""
    found = []
    for one in among:
        there: dict[str, Any] = {
            **one,
            "metadata": {**one["metadata"], "namespace": namespace},
        }
        if "subjects" in one:
            subjects = [{**subject, "namespace": namespace} for subject in one["subjects"]]
            there["subjects"] = subjects
        found.append(there)
    return found


def find(among: list[dict[str, Any]], kind: str, name: str) -> dict[str, Any]:
    """The one object of this kind and name."""
    (found,) = (o for o in among if (o["kind"], o["metadata"]["name"]) == (kind, name))
    return found


def _pods(among: list[dict[str, Any]]) -> dict[str, dict[str, Any]]:
    """All pods and their templates, by the name of the object that creates them."""
    found = {}
    for one in among:
        if one["kind"] == "Pod":
            found[one["metadata"]["name"]] = one
        elif "template" in one.get("spec", {}):
            found[one["metadata"]["name"]] = one["spec"]["template"]
    return found


def pod_specs(among: list[dict[str, Any]]) -> dict[str, dict[str, Any]]:
    return {name: pod["spec"] for name, pod in _pods(among).items()}


def pod_labels(among: list[dict[str, Any]]) -> dict[str, dict[str, str]]:
    return {name: pod["metadata"]["labels"] for name, pod in _pods(among).items()}


def environment_of(pod: dict[str, Any]) -> dict[str, Any]:
    """The environment of the only container in a pod."""
    (container,) = pod["containers"]
    return {each["name"]: each.get("value", each.get("valueFrom")) for each in container["env"]}
