"""A block of the manual that changes something stops at its first failure, and can be repeated.

Users paste the blocks into their own shell, which has no `set -e`.
"""

import base64
import json
import re
import subprocess
from pathlib import Path

import pytest

from tests.suites.integration.replicas import ROOT
from tests.suites.manual import DOCS, CodeBlock, block, blocks

KEY = "guides/secure/cluster-key.md"
PAGES = [ROOT / "README.md", *sorted(ROOT.glob("deploy/**/*.md")), *sorted(DOCS.rglob("*.md"))]
INDEPENDENT_EXAMPLES = [
    ("guides/operate/monitor.md", "kubectl logs"),
    ("guides/operate/production-checklist.md", "why --check"),
    ("guides/python/watches.md", "put settings/shop"),
    ("guides/use/http.md", "api()"),
    ("guides/use/inspect-cluster.md", "raftudp du"),
]
"""No line of these blocks relies on an earlier one."""
PAGE_OF_EXAMPLES = DOCS / "guides/use/shell.md"
HERE_DOCUMENT = re.compile(r"(?s)(<<'?EOF'?[^\n]*\n).*?\bEOF\n")
QUOTATION_OR_COMMENT = re.compile(r"'[^']*'|(?m:(^| +)#.*)")
FUNCTION_WITH_A_LOOP = re.compile(r"(?s)\{ while .*?done; \}")
CANNOT_FAIL = re.compile(r"umask \d+|set -a|\(umask \d+; set -C|\w+\(\) \{.*\}|for .*; do")
NEEDED_AFTER_FAILURE = re.compile(r"kill \$!|set \+a|kubectl logs job/\S+")

KUBECTL = """
sleep() { :; }
kubectl() {
  echo >> calls
  [ "$(wc -l < calls)" -ne "$FAILING_CALL" ] || return 1
  case $1 in
    get) echo old-key | base64 ;;
    exec) echo new-key ;;
    patch) echo "$5" >> patches ;;
  esac
}
"""
SECRETS = ["old-key\nnew-key\n", "new-key\nold-key\n", "new-key\n"]
FAILING_WORKLOAD = """
helm() { :; }
kubectl() {
  if [ "$1" = apply ]; then manifest=$(cat); fi
  case "$* $manifest" in
    'create job '* | apply*'kind: Pod'*) mkdir workload && echo created >> events ;;
    'delete --ignore-not-found '*) rm -rf workload ;;
    'wait --for=condition='*) return 1 ;;
    logs*) echo log >> events ;;
  esac
}
"""
"""A Job or pod that never succeeds, and that can't be created while it exists."""


def unguarded_lines(one: CodeBlock) -> list[str]:
    """The lines after whose failure the shell would run another command of the block."""
    text = HERE_DOCUMENT.sub(r"\1", one.text)
    text = QUOTATION_OR_COMMENT.sub("", text)
    text = FUNCTION_WITH_A_LOOP.sub("{}", text)
    lines = [line.strip() for line in text.splitlines() if line.strip()]
    if NEEDED_AFTER_FAILURE.fullmatch(lines[-1]):
        lines.pop()

    return [
        line
        for line in lines[:-1]
        if not line.endswith(("&", "|", "\\")) and not CANNOT_FAIL.fullmatch(line)
    ]


def paste(script: str, directory: Path) -> None:
    subprocess.run(["bash", "-c", script], cwd=directory, check=False)


def test_the_lines_of_each_script_are_joined() -> None:
    examples = [block(*place) for place in INDEPENDENT_EXAMPLES]
    unguarded = [
        f"{page.relative_to(ROOT)}: {line}"
        for page in PAGES
        for one in blocks(page, "sh")
        if one not in examples and page != PAGE_OF_EXAMPLES
        for line in unguarded_lines(one)
    ]
    assert not unguarded, "These lines must end with &&:\n" + "\n".join(unguarded)


def test_joined_lines_have_no_comments() -> None:
    """By default, an interactive zsh runs `#` as a command, which ends the chain of `&&`."""
    commented = [
        f"{page.relative_to(ROOT)}: {line}"
        for page in PAGES
        for one in blocks(page, "sh")
        if "&&\n" in one.text or re.search("&& +#", one.text)
        for line in one.text.splitlines()
        if re.search("(^| )# ", line)
    ]
    assert not commented, "Move these comments into the text:\n" + "\n".join(commented)


@pytest.mark.parametrize(
    ("failing_call", "changes"), [(1, 0), (2, 0), (3, 0), (4, 1), (5, 2), (0, 3)]
)
def test_the_secret_keeps_a_key(tmp_path: Path, failing_call: int, changes: int) -> None:
    """The files stay until the last change has succeeded."""
    (tmp_path / "patches").touch()
    paste(f"FAILING_CALL={failing_call}{KUBECTL}{block(KEY, 'use old new').text}", tmp_path)

    patches = map(json.loads, (tmp_path / "patches").read_text().splitlines())
    written = [base64.b64decode(patch["data"]["key"]).decode() for patch in patches]
    assert written == SECRETS[:changes]
    assert (tmp_path / "old").exists() == (changes < len(SECRETS))


@pytest.mark.parametrize("step", [0, 1, 3])
def test_the_key_file_stays_without_a_new_key(tmp_path: Path, step: int) -> None:
    """`keygen` fails, or the user has opened another shell since the first step."""
    (tmp_path / "key").write_text("old-key\n")
    commands = blocks(KEY, section="On plain hosts")[step].text
    paste(f"unset old new; raftudp() {{ return 1; }}\n{commands}", tmp_path)
    assert (tmp_path / "key").read_text() == "old-key\n"


@pytest.mark.parametrize(
    ("page", "text"),
    [
        ("guides/kubernetes/kubectl.md", "raftudp-application-key"),
        ("guides/kubernetes/secure.md", "my-key"),
        ("guides/kubernetes/connect.md", "my-app-token"),
    ],
)
def test_no_empty_secret_is_created(tmp_path: Path, page: str, text: str) -> None:
    """A pipe hides the failure of the command that should supply the content."""
    programs = """
        raftudp() { return 1; }
        helm() { touch changed; }
        kubectl() { [ "$1" = create ] && touch changed; }
    """
    paste(programs + block(page, text).text, tmp_path)
    assert not (tmp_path / "changed").exists()


@pytest.mark.parametrize(
    ("page", "name", "events"),
    [
        ("guides/etcd/move.md", "etcd-files", ["created"]),
        ("guides/operate/back-up.md", "backup-now", ["created", "log"]),
        ("guides/operate/back-up.md", "first-backup", ["created", "log"]),
        ("guides/operate/recover.md", "after-restore", ["created", "log"]),
    ],
)
def test_a_failed_job_or_pod_does_not_block_the_next_try(
    tmp_path: Path, page: str, name: str, events: list[str]
) -> None:
    paste(FAILING_WORKLOAD + block(page, name).text * 2, tmp_path)

    assert (tmp_path / "events").read_text().split() == events * 2


def test_no_upgrade_begins_while_a_pod_is_not_ready(tmp_path: Path) -> None:
    programs = """
        tag=new
        helm() { touch changed; }
        kubectl() { [ "$1 $2" != "rollout status" ]; }
    """

    paste(programs + block("guides/operate/upgrade.md", "helm upgrade").text, tmp_path)

    assert not (tmp_path / "changed").exists()


@pytest.mark.parametrize(
    ("page", "text", "file"),
    [
        ("guides/etcd/move.md", "port-forward pod/etcd-0", "etcd-service.yaml"),
        ("guides/etcd/move.md", "name: etcd-files", "etcd-service.yaml"),
        ("guides/kubernetes/helm.md", "--helm-values", "values.yaml"),
        ("guides/operate/recover.md", "restic dump", "raftudp.backup"),
        ("guides/secure/tokens.md", "access add reports", "reports.token"),
        ("guides/secure/tokens.md", "access rotate", "reports-new.token"),
    ],
)
def test_a_failed_repetition_keeps_the_saved_file(
    tmp_path: Path, page: str, text: str, file: str
) -> None:
    """`>` empties its file before the command runs."""
    programs = """
        raftudp() { return 1; }
        etcdctl() { return 1; }
        curl() { return 1; }
        kubectl() { [ "$1" = delete ]; }
        restic() { [ "$1" = snapshots ]; }
    """
    (tmp_path / "restic.env").touch()
    (tmp_path / file).write_text("saved")

    paste(programs + block(page, text).commands, tmp_path)

    assert (tmp_path / file).read_text() == "saved"


@pytest.mark.parametrize(
    ("page", "text", "file"),
    [
        ("guides/operate/back-up.md", "> monday.new", "monday"),
        ("guides/operate/recover.md", "restic dump", "raftudp.backup"),
    ],
)
def test_a_fetched_backup_moves_the_earlier_one(
    tmp_path: Path, page: str, text: str, file: str
) -> None:
    programs = "kubectl() { echo new; }; restic() { echo new; }\n"
    (tmp_path / "restic.env").touch()
    (tmp_path / file).write_text("saved")

    paste(programs + block(page, text).commands, tmp_path)

    assert [path.read_text() for path in sorted(tmp_path.glob(f"{file}*"))] == ["new\n", "saved"]
