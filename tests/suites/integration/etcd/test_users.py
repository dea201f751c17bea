"""A users file with real programs and the real slow hash."""

from pathlib import Path

import grpc

from raftudp import LocalCluster
from raftudp.gateways.shared.access.passwords import new_hash
from raftudp.gateways.shared.access.token_file import create_token_file
from tests.gateways.shared.authority import Authority
from tests.suites.integration.etcd.clients import DENIED, Grpc
from tests.suites.integration.etcd.servers import etcdctl, server


def test_users_with_passwords_and_certificates(local: LocalCluster, tmp_path: Path) -> None:
    """With a users file, other certificates need a password. A login needs only the cluster key."""
    users = tmp_path / "users"
    users.write_text(
        f'[users.root]\npassword_hash = "{new_hash("chosen")}"\nread = [""]\nwrite = [""]\n'
        '[users."some one"]\nwrite = ["own/"]'
    )
    authority = Authority(tmp_path, "authority")
    own = authority.issue("server")
    declared = authority.issue("some one")
    options = ("--tls-certificate-file", own[0], "--tls-key-file", own[1], "--client-cert-auth")
    options += ("--tls-client-ca-file", authority.file, "--users-file", users)
    with server(local, *options) as port:

        def caller(*files: Path) -> Grpc:
            pems = (path.read_bytes() for path in (authority.file, *reversed(files)))
            return Grpc(port, None, grpc.ssl_channel_credentials(*pems))

        with caller(*declared) as client:
            assert client.error("Put", key=b"own/a") is None
            assert client.error("Put", key=b"other") == DENIED
        with caller(*own) as client:
            assert client.error("Put", key=b"own/a") == DENIED
            login = client("Authenticate", name="root", password="chosen").token
        files = ("--cacert", authority.file, "--cert", own[0], "--key", own[1])
        status = etcdctl(port, *files, "--user=root:chosen", "auth", "status").stdout
        assert "Authentication Status: true" in status
    create_token_file(tmp_path / "token")
    with (
        server(local, "--users-file", users, "--token-file", tmp_path / "token") as port,
        Grpc(port, login) as client,
    ):
        assert client.error("Put", key=b"other") is None
