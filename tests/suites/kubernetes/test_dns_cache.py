"""A rollout does not disturb programs, although DNS gives the pods' old addresses for 30 s.

The test cluster's DNS has such a cache in namespaces whose name contains `dns-cache`.
"""

import json
import time
from collections.abc import Callable, Iterator

import pytest

from tests.child_programs import run_program
from tests.suites.kubernetes.cluster import TIMEOUT_S
from tests.suites.kubernetes.conftest import namespace
from tests.suites.kubernetes.release import WAIT, Release, needs_helm
from tests.suites.manual import block

pytestmark = [pytest.mark.release, pytest.mark.timeout(1200), needs_helm]
CACHE_S = 30


@pytest.fixture
def release(images: None) -> Iterator[Release]:
    """A release with the chart's default values. Commands run in the shell's pod."""
    with namespace(made=True, prefix="raftudp-test-dns-cache") as found:
        release = Release(found.namespace, "raftudp")
        release.client = "deploy/raftudp-shell"
        release.install(*WAIT)
        # The cached answers expire, so that the programs get fresh ones just before the rollout.
        time.sleep(CACHE_S)
        yield release


def test_programs_continue_during_a_rollout(release: Release, tell: Callable[[str], None]) -> None:
    """No call fails and no lock is lost. `status` and `backup` work right after the rollout."""
    # A rollout is fastest if it replaces the leader last, because all new pods can then reach it.
    if release.leader() != "raftudp-0":
        release.shell("leader transfer raftudp-0")
    with release.start_programs(release.client) as programs:
        assert programs.stdin is not None and programs.stdout is not None
        assert programs.stdout.readline() == "begun\n", "the programs ended: see above"
        began = time.monotonic()
        release.follow(block("guides/kubernetes/scale.md", "rollout restart"))
        tell(f" the rollout took {time.monotonic() - began:.0f} s;")
        print(file=programs.stdin, flush=True)  # wakes the idle client
        status = release.in_client("raftudp", "status")
        command = release.exec_words(release.client, "raftudp", "backup", "/tmp/backup")
        backup = run_program(command)
        records = json.loads(programs.communicate(timeout=TIMEOUT_S)[0])
    pauses = (f"{name} {pause_s * 1000:.0f} ms" for name, (pause_s, _) in records.items())
    tell(f" longest pauses: {', '.join(pauses)};")
    failures = {name: errors[0] for name, (_, errors) in records.items() if errors}
    if "no answer" in status or "leader" not in status:
        failures["status"] = status
    if backup.returncode:
        failures["backup"] = backup.stderr
    assert not failures, "\n".join(f"{name}: {error}" for name, error in failures.items())
