"""The real kubeadm with the manual's files. It writes only to a temporary folder."""

import re
from pathlib import Path

from raftudp import LocalCluster
from tests.child_programs import run_program
from tests.suites.integration.etcd.servers import etcdctl, program, server
from tests.suites.manual import blocks, unchained

# With a version, kubeadm does not look for the latest one. The node's name needs no DNS, and its
# container runtime does not exist. The advertised address is only written into files.
LOCAL_SETTINGS = """
kubernetesVersion: {version}
certificatesDir: {folder}/pki
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {{advertiseAddress: 192.0.2.1}}
nodeRegistration: {{name: 127.0.0.1, criSocket: "unix://{folder}/none", imagePullPolicy: Never}}
"""


def kubeadm(folder: Path, *words: str) -> str:
    """Its output. It finds no other programs, such as modprobe or systemctl."""
    done = run_program(
        [program("kubeadm"), *words],
        env={"PATH": str(folder), "KUBEADM_INIT_DRYRUN_DIR": str(folder)},
        cwd=folder,
    )
    assert done.returncode == 0, done.stderr
    return done.stdout + done.stderr


def test_kubeadm_accepts_the_gateway(local: LocalCluster, tmp_path: Path) -> None:
    """And the certificate in its manifest for the API server may write."""
    steps = blocks("guides/etcd/kubernetes-store.md", section="Create a cluster with kubeadm")
    certificates, commands, users, external, _ = (step.text for step in steps)
    version = re.split(r"[-+\s]", kubeadm(tmp_path, "version", "--output=short"))[0]
    settings = LOCAL_SETTINGS.format(version=version, folder=tmp_path)
    (tmp_path / "certificates.yaml").write_text(certificates + settings)
    (tmp_path / "users.toml").write_text(users)
    for command in unchained(commands).splitlines():
        kubeadm(tmp_path, *command.removeprefix("sudo kubeadm").split())
    pki = tmp_path / "pki/etcd"
    options = [f"--tls-certificate-file={pki}/server.crt", f"--tls-key-file={pki}/server.key"]
    options += [f"--tls-client-ca-file={pki}/ca.crt", f"--users-file={tmp_path}/users.toml"]
    with server(local, *options, "--client-cert-auth") as port:
        url = f"https://127.0.0.1:{port}"
        external = re.sub(r'https://[^"]+', url, external).replace("/etc/kubernetes", str(tmp_path))
        (tmp_path / "kubeadm.yaml").write_text(external + settings)
        dry = "--config=kubeadm.yaml", "--dry-run", "--v=1"
        # This machine is no node. So failed checks become warnings, which have their names.
        log = kubeadm(tmp_path, "init", "phase", "preflight", *dry, "--ignore-preflight-errors=all")
        assert "validating the external etcd version" in log
        assert not re.findall(r"WARNING ExternalEtcd.*", log)

        kubeadm(tmp_path, "init", "phase", "control-plane", "apiserver", *dry)
        (manifest,) = tmp_path.rglob("kube-apiserver.yaml")
        flags = dict(re.findall(r"--etcd-(\w+)=(\S+)", manifest.read_text()))
        assert set(flags["servers"].split(",")) == {url}
        files = "--cacert", flags["cafile"], "--cert", flags["certfile"], "--key", flags["keyfile"]
        assert etcdctl(port, *files, "put", "/registry/a", "1").stdout == "OK\n"
