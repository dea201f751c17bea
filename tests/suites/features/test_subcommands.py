"""Each subcommand of `raftudp`, and the commands of the shell that need a second program."""

import base64
import json
import shlex
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import wraps
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from click.testing import CliRunner, Result

import raftudp
from raftudp import LocalCluster
from raftudp.cli import sync_secrets
from raftudp.client.locks.lock_progress import key_of
from raftudp.formats.wire.keys import application_key_text
from raftudp.gateways.shared.access.management import list_tokens
from raftudp.gateways.shared.access.token_file import create_token_file, read_token_file
from raftudp.operations.local.local_cluster import close_clients
from raftudp.server.runtime.key_files.key_creation import new_key_text
from raftudp.system.kubernetes.api import KubernetesApi
from raftudp.system.kubernetes.secret_fields import Secret, SecretName
from tests.suites.features.both_clients import LONG_S
from tests.suites.features.subcommands import subcommand
from tests.suites.features.tried import TRIED, Test, tries
from tests.suites.fork_server import LAUNCHER
from tests.suites.integration.http_gateway.callers import Http, write_certificate
from tests.suites.integration.replicas import TIMEOUT_S, clean_environment, free_ports, wait_until
from tests.system.kubernetes.api_server import ApiServer, running_api_server

pytestmark = pytest.mark.local_cluster(replicas=1)


class Program:
    """Runs `raftudp` in a directory, with the settings of a cluster."""

    def __init__(self, cluster: LocalCluster, directory: Path) -> None:
        self.cluster = cluster
        self.directory = directory
        self.client = cluster.client(timeout=TIMEOUT_S)
        self.lines: list[str] = []
        self.environment = clean_environment() | {
            "RAFTUDP_SERVERS": ",".join(map("=".join, cluster.addresses.items())),
            "RAFTUDP_KEY_FILE": str(cluster.key_file),
            "RAFTUDP_MARKER": str(cluster.marker_file),
        }

    @contextmanager
    def started(
        self, line: str, program: Sequence[str] = ("-m", "raftudp")
    ) -> Iterator[subprocess.Popen[str]]:
        self.lines.append(line)
        with subprocess.Popen(
            [sys.executable, *program, *shlex.split(line)],
            cwd=self.directory,
            env=self.environment,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        ) as process:
            try:
                yield process
            finally:
                process.kill()

    def __call__(self, line: str, given: str = "", status: int = 0) -> str:
        """The standard output, or after a failure the standard error."""
        self.lines.append(line)
        done = LAUNCHER.run(shlex.split(line), given, self.environment, self.directory)
        assert done.returncode == status, done.stdout + done.stderr
        return done.stderr if status else done.stdout

    def in_this_process(self, line: str) -> Result:
        self.lines.append(line)
        name, *words = shlex.split(line)
        return CliRunner().invoke(subcommand(name), words)


def runs(*commands: str) -> Callable[[Test], Test]:
    """Declares commands for test_completeness.py. The test must run them with the fixture `run`."""
    TRIED.update(f"raftudp {command}" for command in commands)

    def decorate(test: Test) -> Test:
        @wraps(test)
        def checked(**fixtures: Any) -> None:
            test(**fixtures)
            for command in commands:
                assert any(f"{line} ".startswith(f"{command} ") for line in fixtures["run"].lines)

        return checked

    return decorate


@pytest.fixture
def run(local: LocalCluster, tmp_path: Path) -> Iterator[Program]:
    yield Program(local, tmp_path)
    close_clients(local)


@runs("shell")
@tries("__version__")
def test_the_shell_and_single_commands(run: Program) -> None:
    assert raftudp.__version__ in run("--version")
    assert run("shell", "put greeting 'hello world'\n").startswith("done: greeting = hello world")
    assert run("get greeting --raw").strip() == "hello world"


@runs("lock", "locks", "unlock")
def test_locks(run: Program) -> None:
    token = int(run("lock job --ttl 600 -- printenv RAFTUDP_LOCK_TOKEN"))
    with suppress(raftudp.LockLost), run.client.lock("job", ttl=LONG_S) as held:
        assert held.token > token
        run("lock job --wait 0 -- true", status=124)
        assert json.loads(run("locks --json"))["name"] == "job"
        run("unlock job --yes")
        assert run.client.holder("job") is None


FREQUENT_RENEWALS = """
from raftudp.__main__ import program
from raftudp.client.locks import lock_progress
lock_progress.RENEWALS_PER_TTL *= 4_000
program()
"""
"""The program `raftudp`. It renews a lock of ten minutes every 50 ms, so it soon notices a loss."""


@pytest.mark.parametrize(
    ("name", "options", "following", "status"),
    [("once", "", "", 125), ("service", "--forever", "started\n", 143)],
    ids=["once", "forever"],
)
def test_a_command_is_stopped_when_its_lock_is_found_deleted(
    run: Program, name: str, options: str, following: str, status: int
) -> None:
    """Another process can take the lock at once, so the rest of its time to live does not count."""
    command = "sh -c 'echo started; sleep 15; echo finished'"
    line = f"lock {name} --ttl 600 {options} -- {command}"

    with run.started(line, ("-c", FREQUENT_RENEWALS)) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == "started\n"

        assert run.client.delete(key_of(name))
        assert process.stdout.readline() == following

        process.terminate()
        assert process.wait(TIMEOUT_S) == status


@runs("lease run", "lease keep-alive")
def test_leases(run: Program) -> None:
    assert int(run("lease run --ttl 600 -- printenv RAFTUDP_LEASE"), 16) not in run.client.leases()
    lease = run.client.grant_lease(LONG_S).id
    with run.started(f"lease keep-alive {lease:x} --json") as process:
        assert process.stdout is not None
        assert json.loads(process.stdout.readline())["ttl_s"] == LONG_S


@runs("backup", "inspect", "restore")
def test_a_backup_is_restored(run: Program) -> None:
    run.client.put("saved", "old")
    run("increment quota -5 --ttl 1d")
    run("backup monday")
    run.client.delete("quota")
    assert "saved" in run("inspect monday --keys")
    run.client.transact(put={"saved": "new", "added": ""})
    assert run.client.cluster_id is not None
    run(f"restore monday --yes {run.client.cluster_id.hex()}")
    assert run("get saved --raw").strip() == "old" and run.client.get("added") is None
    assert run.client.increment("quota", ttl=1) == -4
    assert 86_000 < run.client.lifetime("quota") < 86_410


@runs("rotate-backups")
def test_old_backups_are_deleted(run: Program) -> None:
    nightly = run.directory / "nightly"
    nightly.mkdir()
    run("backup nightly/raftudp-20200101T021500Z")
    latest = nightly / "raftudp-20200102T021500Z"
    latest.hardlink_to(*nightly.iterdir())

    run("rotate-backups --keep 1 nightly")

    assert list(nightly.iterdir()) == [latest]


@runs("access add", "access remove", "backup", "restore")
def test_a_removed_token_returns_only_on_request(run: Program) -> None:
    run.client.put("guarded", "old")
    run("access add leaked --read a")
    run("backup tuesday")
    run("access remove leaked")
    run.client.put("guarded", "new")
    assert run.client.cluster_id is not None
    restore = f"restore tuesday --yes {run.client.cluster_id.hex()}"

    assert "--include tokens" in run(restore, status=1)
    both = f"{restore} --keep raftudp/system/tokens/ --include tokens"
    assert "Give either" in run(both, status=2)
    run(f"{restore} --keep raftudp/system/tokens/")
    assert run.client.get("guarded").value == b"old" and "leaked" not in run("access list")

    run(f"{restore} --include tokens")
    run("access remove leaked")


@runs("access add", "access rotate", "access remove")
def test_a_rotation_prints_the_new_expiry(run: Program) -> None:
    def latest_expiry() -> str | None:
        return list_tokens(run.client)["rotated"].hashes[-1].expires

    run("access add rotated --read a --expires 90d")
    with run.started("access rotate rotated") as process:
        token, told = process.communicate(timeout=TIMEOUT_S)
    assert len(token.split()) == 1 and f"expires at {latest_expiry()}." in told

    run("access remove rotated --old")
    told = run("access rotate rotated --expires never --json")
    assert json.loads(told)["expires"] is latest_expiry() is None
    run("access remove rotated")


@runs("offsite-backup")
@pytest.mark.thorough
def test_a_backup_stays_if_it_cannot_be_uploaded(run: Program) -> None:
    """The integration suite has the uploads, because they need restic."""
    run.client.put("offsite", "")
    (run.directory / "kept").mkdir()
    run.environment |= {"PATH": "/none", "RESTIC_REPOSITORY": "store", "RESTIC_PASSWORD": "secret"}
    assert "restic can't be started" in run("offsite-backup kept", status=1)
    (file,) = (run.directory / "kept").iterdir()
    assert "offsite" in run(f"inspect {file} --keys")


@runs("expect-backups")
def test_a_backup_job_that_never_runs_is_reported(run: Program) -> None:
    report = "raftudp/system/certificates/backups/off-site"
    run.client.delete(report)  # the tests share the cluster
    assert "add --overdue-after" in run("expect-backups", status=2)
    run("expect-backups --offsite --overdue-after 26h")
    assert "No off-site backup has succeeded yet" in run("why --check")
    run("expect-backups --offsite --overdue-after 1s")
    wait_until(lambda: run.client.explain().cause == "backup-overdue")
    run("expect-backups --offsite --overdue-after 1s")
    run("why --check", status=1)
    assert run.client.delete(report)


@runs("keygen", "serve", "init")
def test_a_cluster_is_made_by_hand(run: Program) -> None:
    (port,) = free_ports(1)
    own = {"SERVERS": f"one=127.0.0.1:{port}", "KEY_FILE": "key", "MARKER": "marker"}
    run.environment |= {f"RAFTUDP_{name}": value for name, value in own.items()}
    run("keygen key")
    with run.started(f"serve --name one --listen 127.0.0.1:{port}"):
        assert json.loads(run("init --in-memory --json"))["is_new"]
        assert run("put a 1").startswith("done: a = 1")


@runs("recover", "skip")
def test_a_working_cluster_is_not_repaired(run: Program) -> None:
    """test_shell.py recovers a cluster. The integration suite skips a command."""
    assert "does not need a recovery" in run("recover --from ss-0 --accept-data-loss", status=1)
    assert "is already applied" in run("skip 1", status=1)


@runs("access add", "access rotate", "access list", "access remove", "access sign-in", "http")
@pytest.mark.every_python
def test_the_http_gateway_and_its_tokens(run: Program) -> None:
    first = json.loads(run("access add app --read app/ --write app/ --json"))["token"]
    second = json.loads(run("access rotate app --json"))["token"]
    with gateway(run, "http") as administrator:
        assert Http(administrator.port, first)("PUT /v1/keys/app/a", b"1").status < 300
        assert Http(administrator.port, second)("GET /v1/keys/app/a").body == b"1"
        assert Http(administrator.port, first)("PUT /v1/keys/foreign", b"1").status == 403
        assert Http(administrator.port)("GET /v1/keys/app/a").status == 401
        assert administrator("GET /v1/status")["servers"][0]["role"] == "leader"
        assert b"<html" in administrator("GET /").body, "the live page"
        assert b'"leader"' in administrator("GET /page/cluster").body
        url = f"http://127.0.0.1:{administrator.port}"
        assert f"{url}/#code=" in run(f"access sign-in --url {url} --token-file token")
    assert "app/" in run("access list")
    run("access remove app")
    assert "app/" not in run("access list")


@runs("etcd")
def test_the_etcd_gateway(run: Program) -> None:
    revision = run.client.put("e", "1").revision
    with gateway(run, "etcd") as caller:
        login = {"name": "administrator", "password": caller.token}
        token = Http(caller.port)("POST /v3/auth/authenticate", login)["token"]
        answer = Http(caller.port)("POST /v3/kv/range", {"key": "ZQ=="}, {"Authorization": token})
    assert [(one["value"], one["mod_revision"]) for one in answer["kvs"]] == [
        ("MQ==", str(revision))
    ]


@contextmanager
def gateway(run: Program, command: str) -> Iterator[Http]:
    """A running gateway, and a caller with the administrator's token."""
    file = run.directory / "token"
    create_token_file(file)
    (port,) = free_ports(1, socket.SOCK_STREAM)

    def listens() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    with run.started(f"{command} --listen 127.0.0.1:{port} --token-file token"):
        wait_until(listens)
        yield Http(port, read_token_file(file)[0])


@runs("access hash", "access check")
def test_a_users_file(run: Program) -> None:
    hashed = run("access hash", "a long password\n").strip()
    (run.directory / "users").write_text(f'[users.ada]\npassword_hash = "{hashed}"\nread = ["a/"]')
    assert "ada" in run("access check users")


@runs("benchmark")
def test_a_benchmark_writes_keys(run: Program) -> None:
    run("benchmark --seconds 2 --outstanding 1 --keys 5")
    assert run.client.count("benchmark-") > 0


@runs("logs", "timeline")
def test_logs_are_shown(run: Program) -> None:
    (log,) = run.cluster.directory.glob("ss-0.log")
    assert "leader" in run(f"logs {log}")
    run(f"timeline {log} --output page.html")
    assert "ss-0" in (run.directory / "page.html").read_text()


@runs("simulate")
def test_a_simulation(run: Program) -> None:
    report = json.loads(run("simulate --seeds 1 --seconds 3 --jobs 1 --json"))
    assert report["violations"] == 0 and report["commits"] > 0


@runs("completion", "setup")
def test_files_for_the_machine(run: Program) -> None:
    assert "complete " in run("completion bash")
    files = run("setup --name a --servers a=127.0.0.1:6000 --new-key --root root").split()
    assert any(" serve" in (run.directory / file).read_text() for file in files if "@" in file)


@pytest.fixture
def kubernetes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[ApiServer]:
    """Commands in this process find an API server, as in a pod."""
    with running_api_server(tmp_path) as server:
        monkeypatch.setattr(KubernetesApi, "of_this_pod", lambda *_, **__: server.api())
        yield server


@runs("disruption-budget")
def test_the_disruption_budget(run: Program, kubernetes: ApiServer) -> None:
    stateful_set = {"metadata": {"name": "ss", "uid": "7"}, "spec": {"selector": {}}}
    kubernetes.put("/apis/apps/v1/namespaces/here/statefulsets/ss", stateful_set)
    assert run.in_this_process("disruption-budget here/ss").exit_code == 0
    budget = kubernetes.objects["/apis/policy/v1/namespaces/here/poddisruptionbudgets/raftudp"]
    assert budget["spec"]["maxUnavailable"] == 1


@runs("sync-secrets")
def test_secrets(run: Program, kubernetes: ApiServer, monkeypatch: pytest.MonkeyPatch) -> None:
    key = new_key_text()
    data = {"key": base64.b64encode(key.encode()).decode()}
    kubernetes.put("/api/v1/namespaces/here/secrets/key", {"data": data})
    monkeypatch.setattr(sync_secrets, "time", SimpleNamespace(sleep=sys.exit))  # after one round
    run.in_this_process("sync-secrets --cluster-key here/key --application-key here/app")
    written = Secret(kubernetes.api(), SecretName("here", "app")).get("key")
    assert written == application_key_text(key).encode()


def test_sign_in_with_a_self_signed_certificate(run: Program) -> None:
    certificate = run.directory / "tls.pem"
    write_certificate(certificate)
    with gateway(run, "http --tls-certificate-file tls.pem --tls-key-file tls.pem") as http:
        sign_in = f"access sign-in --url https://127.0.0.1:{http.port} --token-file token"
        refusal = run(sign_in, status=1)
        assert "set SSL_CERT_FILE" in refusal and "start the gateway" not in refusal

        run.environment["SSL_CERT_FILE"] = str(certificate)
        assert "/#code=" in run(sign_in)
