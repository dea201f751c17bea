"""`stop` in the client pod asks only where the pod can't wait for the other replicas."""

import pexpect
import pytest

from tests.suites.kubernetes.cluster import REGISTRY, TAG, TIMEOUT_S
from tests.suites.kubernetes.conftest import namespace
from tests.suites.terminal_process import TerminalProcess

pytestmark = [pytest.mark.release, pytest.mark.timeout(1200), pytest.mark.usefixtures("images")]


@pytest.mark.parametrize(
    ("count", "role", "warning"),
    [
        (1, "leader", "all data will be lost"),
        (2, "follower", "2 of 2 members are needed"),
        (3, "leader", None),
    ],
)
def test_stop_asks_before_it_loses_data(count: int, role: str, warning: str | None) -> None:
    with namespace(made=True) as cluster:
        options = ("--no-build", "--registry", REGISTRY, "--tag", TAG, "--replicas", str(count))
        cluster.script("deployCluster.sh", *options)
        cluster.wait_for_voters(*cluster.replicas(count))
        cluster.shell("put kept yes")
        name = next(row["name"] for row in cluster.shell("status") if row["role"] == role)

        words = ["--namespace", cluster.namespace, "exec", "-ti", "c1", "--", "raftudp", "stop"]
        words.append("leader" if role == "leader" else name)
        with TerminalProcess("kubectl", words, encoding="utf-8", timeout=TIMEOUT_S) as terminal:
            if warning is not None:
                terminal.expect_exact("type yes")
                assert warning in " ".join(terminal.before.split())
                terminal.sendline("no")
            terminal.expect(pexpect.EOF)
            assert terminal.wait() == (0 if warning is None else 1)

        assert cluster.shell("get kept")[0]["value"] == "yes"


def test_stop_does_not_count_a_member_that_a_scale_down_has_left_without_a_pod() -> None:
    with namespace(made=True) as cluster:
        cluster.script("deployCluster.sh", "--no-build", "--registry", REGISTRY, "--tag", TAG)
        cluster.wait_for_voters(*cluster.replicas(3))

        # A frozen replica can't leave the cluster.
        cluster.signal("ss-2", "STOP")
        cluster.kubectl("delete", "pod", "ss-2", "--grace-period=5", "--wait=false")
        cluster.kubectl("scale", "statefulset/ss", "--replicas=2")
        cluster.wait_for("two pods", cluster.pods, lambda pods: len(pods) == 2)
        cluster.leader()

        told = " ".join(cluster.in_client("raftudp", "stop", "ss-1").split())

        assert "2 of 3 members are needed" in told and "--yes" in told
        assert "is stopping" not in told
