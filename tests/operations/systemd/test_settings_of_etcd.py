"""`raftudp setup --etcd` on a machine that still has the settings of etcd."""

from pathlib import Path

from click.testing import CliRunner

from raftudp.cli.setup import setup


def test_a_lost_restriction_gets_a_warning(tmp_path: Path) -> None:
    """Until the server has it too. Comments don't count."""
    theirs = tmp_path / "etc/default/etcd"
    theirs.parent.mkdir(parents=True)
    theirs.write_text('#ETCD_CLIENT_CERT_AUTH=true\r\nETCD_CLIENT_CRL_FILE="/a"\r\n')
    words = ["--name=a", "--servers=a=127.0.0.1:6000", "--new-key", "--etcd", f"--root={tmp_path}"]
    output = CliRunner().invoke(setup, words).output
    assert "ETCD_CLIENT_CRL_FILE" in output and "ETCD_CLIENT_CERT_AUTH" not in output
    own = tmp_path / "etc/raftudp/etcd-api.env"
    own.write_text(own.read_text().replace("# If your authority has a revocation list, add ", ""))
    assert "ETCD_CLIENT_CRL_FILE" not in CliRunner().invoke(setup, words).output
