"""Printed commands that write the cluster key into its Secret, in real shells."""

import base64
import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest

from raftudp.errors import KubernetesError
from raftudp.server.runtime.key_files.key_creation import new_key_text
from raftudp.server.runtime.key_files.key_secret import fill_secret
from tests.suites.manual import block
from tests.system.kubernetes.api_server import running_api_server

KUBECTL = """#!/bin/sh
case $1 in
  exec)
    while [ "$1" != -- ]; do shift; done
    shift
    $(echo "$@" | sed 's|/etc/raftudp/key/||') ;;
  apply) cat > written ;;
  patch) echo "$5" > written ;;
  *) echo "$@" ;;
esac
"""
"""The pod's key is the file `key`. What would change the Secret goes into the file `written`."""
SHELLS = [
    pytest.param(
        name, marks=pytest.mark.skipif(not shutil.which(name), reason=f"{name} is not installed")
    )
    for name in ("bash", "dash", "zsh", "fish")
]


def written_by(shell: str, command: str, home: Path) -> str:
    """Run a command in `home`, and return what it has sent to the API server."""
    kubectl = home / "kubectl"
    kubectl.write_text(KUBECTL)
    kubectl.chmod(0o755)
    written = home / "written"
    written.touch()

    environment = {"PATH": f"{home}:{os.environ['PATH']}", "HOME": str(home)}
    subprocess.run([shell, "-c", command], cwd=home, env=environment, check=False)
    return written.read_text()


@pytest.fixture(scope="module")
def repair(tmp_path_factory: pytest.TempPathFactory) -> str:
    """The command that is printed for a deleted key."""
    running = {"containerStatuses": [{"name": "servidor", "state": {"running": {}}}]}
    with running_api_server(tmp_path_factory.mktemp("account")) as server:
        server.put("/api/v1/namespaces/here/pods/ss-0", {"status": running})

        with pytest.raises(KubernetesError) as refused:
            fill_secret("secret:here/raftudp-key", server.api(), ["ss-0"])

    return str(refused.value).splitlines()[-1]


@pytest.mark.parametrize("shell", SHELLS)
@pytest.mark.parametrize("encoding", ["utf-8", "utf-16"])
def test_the_repair_copies_each_byte(
    repair: str, tmp_path: Path, shell: str, encoding: str
) -> None:
    key = (new_key_text() + new_key_text()).encode(encoding)
    (tmp_path / "key").write_bytes(key)

    secret = json.loads(written_by(shell, repair, tmp_path))

    assert secret["metadata"] == {"name": "raftudp-key"}
    assert base64.b64decode(secret["data"]["key"]) == key


@pytest.mark.parametrize("shell", SHELLS)
def test_the_repair_writes_nothing_without_a_key(repair: str, tmp_path: Path, shell: str) -> None:
    """First `kubectl exec` fails, and then the pod's file is empty."""
    assert not written_by(shell, repair, tmp_path)

    (tmp_path / "key").touch()
    assert not written_by(shell, repair, tmp_path)


@pytest.mark.parametrize("files", ["missing", "empty", "old missing"])
def test_a_change_of_the_key_writes_nothing_without_its_files(tmp_path: Path, files: str) -> None:
    """A user may continue in another directory, or after `keygen` has failed."""
    function = block("guides/secure/cluster-key.md", "use old new").text.splitlines()[0]
    (tmp_path / "old").write_text(new_key_text())
    (tmp_path / "empty").touch()

    assert not written_by("sh", f"{function}\nuse {files}", tmp_path)
    assert written_by("sh", f"{function}\nuse old", tmp_path)
