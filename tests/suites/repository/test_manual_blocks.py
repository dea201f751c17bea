"""Each block of a tutorial or guide is run by a test, or has a reason here. `-s` prints the counts.

test_manual_scripts.py runs the commands that need only a cluster, and test_manual.py requires a
test for each Python program. Any other test names what it runs by a call of `block` or `blocks`,
whose arguments are literals or constants of its module.
"""

import ast
import subprocess
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.suites.integration.manual_scripts import SCRIPTS
from tests.suites.integration.replicas import ROOT
from tests.suites.integration.s3_store import guide_blocks
from tests.suites.manual import DOCS, GUIDES, CodeBlock, block, blocks

NOT_RUN = {
    "it installs packages": [
        ("tutorials/shell.md", "pip install"),
        ("guides/hosts/systemd.md", "micromamba create"),
    ],
    "kind must pull its node image": [
        ("tutorials/kubernetes.md", "kind-with-registry.sh"),
    ],
    "it makes this machine a node; test_kubeadm.py has a dry run of two phases": [
        ("guides/etcd/kubernetes-store.md", "kubeadm init --config"),
    ],
    "the tests have no Consul, Argo CD, cert-manager or Prometheus Operator": [
        ("guides/use/import-export.md", "consul kv export"),
        ("guides/kubernetes/helm.md", "kind: Application"),
        ("guides/kubernetes/secure.md", "kind: Certificate"),
        ("guides/operate/monitor.md", "serviceMonitor.enabled"),
    ],
    "it has no command, and is only a part of the user's own settings": [
        ("guides/hosts/compose.md", "my-app:"),
        ("guides/kubernetes/connect.md", "etcd3:"),
        ("guides/kubernetes/helm.md", "fullnameOverride"),
    ],
}
"""For each reason, the pages with a text of the block."""
READERS = {"block": lambda *names: [block(*names)], "blocks": blocks, "guide": guide_blocks}


def blocks_named_in(path: Path) -> Iterator[CodeBlock]:
    """Without an import, because some tests need other packages. Fails if a block is gone."""
    module = ast.parse(path.read_text())
    constants = {
        ast.unparse(line.targets[0]): line.value.value
        for line in module.body
        if isinstance(line, ast.Assign) and isinstance(line.value, ast.Constant)
    }

    def value(node: ast.expr) -> object:
        return node.value if isinstance(node, ast.Constant) else constants.get(ast.unparse(node))

    for call in ast.walk(module):
        if isinstance(call, ast.Call) and (read := READERS.get(getattr(call.func, "id", ""))):
            arguments = list(map(value, call.args))
            options = {option.arg: value(option.value) for option in call.keywords}
            if None not in (*arguments, *options.values()):
                yield from read(*arguments, **options)


def is_only_output(one: CodeBlock) -> bool:
    return one.language in ("", "text") and not one.commands and "raftudp> " not in one.text


def test_each_block_is_run_or_has_a_reason() -> None:
    """See the top of this file for what to do about a new one."""
    excused = {block(*place) for places in NOT_RUN.values() for place in places}
    in_scripts = {step for steps in SCRIPTS.values() for step in steps}
    named = {
        one
        for path in (ROOT / "tests/suites").rglob("*.py")
        if any(module in path.read_text() for module in ("suites.manual ", ".s3_store "))
        for one in blocks_named_in(path)
    }
    counts = Counter[str]()
    forgotten = []
    for one in (one for page in GUIDES for one in blocks(page)):
        if one in excused:
            counts["not run"] += 1
        elif one in in_scripts:
            counts["run by test_manual_scripts.py"] += 1
        elif one in named or one.language == "python":
            counts["run by another test"] += 1
        elif is_only_output(one):
            counts["only output"] += 1
        else:
            forgotten.append(f"{one.page.relative_to(DOCS)}: {one.text.splitlines()[0]}")
    print(dict(counts))
    assert not forgotten, "\n".join(forgotten)
    assert not excused & in_scripts


@pytest.mark.parametrize("shell", ["dash", "bash"])
def test_each_command_has_valid_syntax(shell: str) -> None:
    """Also in the reference and on the pages for developers."""
    for pattern in ("*.md", ".github/*.md", "raftudp/**/*.md", "deploy/**/*.md", "*/README.md"):
        for page in ROOT.glob(pattern):
            if text := "".join(one.commands for one in blocks(page)):
                done = subprocess.run([shell, "-n"], input=text, text=True, check=False)
                assert done.returncode == 0, page
