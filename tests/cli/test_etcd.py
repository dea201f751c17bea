"""`raftudp etcd`: settings with which the gateway does not start."""

import pytest
from click.testing import CliRunner

from raftudp.cli.etcd import etcd

TLS = ["--tls-certificate-file=a", "--tls-key-file=b", "--tls-client-ca-file=c"]


@pytest.mark.parametrize("is_variable", [False, True])
def test_required_certificates_need_rights(
    monkeypatch: pytest.MonkeyPatch, is_variable: bool
) -> None:
    """With either remedy, the gateway goes on to its next check."""
    words = ["--servers=127.0.0.1:1", *TLS]
    if is_variable:
        monkeypatch.setenv("RAFTUDP_CLIENT_CERT_AUTH", "true")
    else:
        words.append("--client-cert-auth")

    refused = CliRunner().invoke(etcd, words)

    assert refused.exit_code == 2
    assert "--users-file" in refused.stderr and "--anonymous-token" in refused.stderr
    for remedy in ("--users-file=users.toml", "--anonymous-token=app"):
        assert "--token-file is missing" in CliRunner().invoke(etcd, [*words, remedy]).stderr
