"""The manual's commands that need only a cluster."""

import re

from tests.suites.manual import GUIDES, CodeBlock, block, blocks

OTHER_PAGES = re.compile(
    "tutorials/|hosts/|kubernetes|etcd/(move|patroni)|secure/cluster-key"
    "|operate/(copy|create-cluster|members|recover)"
)
OTHER_SECTIONS = {"On Kubernetes", "With systemd", "Off-site backups"}
OTHER_PROGRAMS = re.compile(
    r"\b(kubectl|helm|git|pip|consul|celery|gunicorn|uvicorn|systemctl) |--kubernetes"
)


def needs_only_a_cluster(step: CodeBlock) -> bool:
    return OTHER_SECTIONS.isdisjoint(step.headings) and not OTHER_PROGRAMS.search(step.commands)


SCRIPTS = {
    page: steps
    for page in GUIDES
    if not OTHER_PAGES.search(page)
    and (steps := [one for one in blocks(page) if one.commands and needs_only_a_cluster(one)])
} | {"guides/hosts/gateways.md": [block("guides/hosts/gateways.md", "raftudp http --listen")]}
