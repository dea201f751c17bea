#!/usr/bin/env python3
"""Writes the manifests that are made from the chart. Run it after a change in deploy/chart.

It needs `helm` and the package PyYAML.
"""

import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import yaml

DEPLOY: Final = Path(__file__).resolve().parent
HEADER: Final = "# Made from deploy/chart by deploy/render.py.\n"


def render(*values: str) -> dict[str, str]:
    """The plain manifests with these values, by the name of their template."""
    plain = ("plainManifests=true", "scriptNames=true", "persistence.enabled=false")
    settings = ",".join((*plain, *values))
    command = ["helm", "template", "raftudp", str(DEPLOY / "chart"), "--set", settings]
    output = subprocess.check_output(command, text=True)  # noqa: S603  # a fixed command
    documents: dict[str, list[str]] = {}
    for document in output.split("---\n# Source: raftudp/templates/")[1:]:
        name, _, text = document.partition("\n")
        documents.setdefault(name, []).append(text.strip() + "\n")
    return {name: "---\n".join(texts) for name, texts in documents.items()}


def additions(before: Any, after: Any, path: str = "") -> Iterator[dict[str, Any]]:
    """The JSON patch from one object to another that has more fields, or longer lists."""
    if isinstance(after, dict):
        for key, value in after.items():
            if key in before:
                yield from additions(before[key], value, f"{path}/{key}")
            else:
                yield {"op": "add", "path": f"{path}/{key}", "value": value}
    elif isinstance(after, list):
        for index, value in enumerate(before):
            yield from additions(value, after[index], f"{path}/{index}")
        for value in after[len(before) :]:
            yield {"op": "add", "path": f"{path}/-", "value": value}
    else:
        assert before == after, path


def manifests() -> dict[Path, str]:
    """The text of each file that is made from the chart."""
    default = render()
    # kustomization.yaml adds the registry and the tag.
    base = render("image.repository=servidor", "image.tag=")
    volumes = render("persistence.enabled=true", "persistence.storageClass=do-block-storage")
    before, after = (yaml.safe_load(each["statefulset.yaml"]) for each in (default, volumes))
    patch = yaml.safe_dump(list(additions(before, after)), sort_keys=False)
    files = {
        **{f"base/{name}": text for name, text in base.items()},
        "overlays/volumes/volumes.yaml": patch,
        "raftudp.yaml": "---\n".join(default.values()),
        "backup.yaml": render("backup.enabled=true")["backup.yaml"],
    }
    return {DEPLOY / name: HEADER + text for name, text in files.items()}


if __name__ == "__main__":
    for file, content in manifests().items():
        file.write_text(content, "utf-8")
