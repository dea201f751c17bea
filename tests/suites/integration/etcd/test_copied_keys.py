"""The guide's pipe copies the keys of a real etcd."""

from contextlib import closing
from pathlib import Path

from tests.suites.integration.etcd.servers import etcdctl, real_etcd
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster
from tests.suites.integration.user_shell import Ports, UserShell
from tests.suites.manual import block


def test_a_held_lock_is_not_copied(real: RealCluster, tmp_path: Path) -> None:
    pipe = block("guides/use/import-export.md", "etcdctl get").commands.strip()
    variables = {"RAFTUDP_SERVERS": real.servers, "RAFTUDP_KEY_FILE": str(real.key_file)}

    with (
        real_etcd(tmp_path) as port,
        closing(UserShell(tmp_path, Ports({"127.0.0.1:2379": port}), **variables)) as shell,
        real.client(timeout=TIMEOUT_S) as client,
    ):
        lease = etcdctl(port, "lease", "grant", 600).stdout.split()[1]
        etcdctl(port, "put", "locks/report", "me", "--lease", lease)
        etcdctl(port, "put", "app/host", "db")

        without_option = pipe.replace(" --skip-expiring", "")
        assert "add --skip-expiring" in shell.run(f"! {without_option}")
        assert client.list_names() == []

        shell.run(pipe)
        assert client.list_names() == [b"app/host"]
