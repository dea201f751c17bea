"""The question about an earlier time to live, between this version and 0.13.0, which lacks it."""

import json
from pathlib import Path

import pytest

from raftudp_shell.shell import Shell
from tests.suites.integration.released_version import (
    NEW,
    check_all_understood,
    cluster_of,
    python_of,
)
from tests.suites.integration.replicas import TIMEOUT_S

pytestmark = pytest.mark.timeout(300)
WITHOUT_MARKS = "0.13.0"


def test_the_shell_says_that_an_old_leader_cannot_tell(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with (
        cluster_of(WITHOUT_MARKS, "memory", tmp_path, count=1) as cluster,
        cluster.client(timeout=TIMEOUT_S) as client,
    ):
        client.put("unchanged", "1", ttl=600)
        revision = client.put("deleted", "1", ttl=600).revision
        client.delete("deleted")

        Shell(client).onecmd(f"export --revision {revision} --skip-expiring")
        out, errors = capsys.readouterr()
        assert json.loads(out) == {"key": "deleted", "value": "1"}
        assert "'deleted'" in errors and "can't tell" in errors and WITHOUT_MARKS in errors

        Shell(client).onecmd(f"ls --details --revision {revision} --json")
        listed = json.loads(capsys.readouterr().out)
        assert [item["expires"] for item in listed["items"]] == [None, True]

        Shell(client).onecmd(f"revert deleted {revision}")
        assert "can't tell" in capsys.readouterr().err
        assert client.get("deleted").expires is False

        Shell(client).onecmd(f"revert deleted {revision} --ttl 10m")
        assert client.get("deleted").expires is True
        check_all_understood(cluster)


def test_an_old_client_reads_lifetimes_from_a_new_leader(tmp_path: Path) -> None:
    program = (
        "import raftudp; client = raftudp.Client();"
        " print(raftudp.__version__, client.lifetime('timed') > 0, client.lifetime('plain'))"
    )
    with (
        cluster_of(NEW, "memory", tmp_path, count=1) as cluster,
        cluster.client(timeout=TIMEOUT_S) as client,
    ):
        client.put("timed", "1", ttl=600)
        client.put("plain", "1")

        assert python_of(WITHOUT_MARKS, cluster, "-c", program) == f"{WITHOUT_MARKS} True None\n"
        check_all_understood(cluster)
