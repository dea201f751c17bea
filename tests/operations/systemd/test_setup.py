"""`raftudp setup` writes the files of a machine, here below a temporary directory."""

import os
import shlex
import socket
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from raftudp.cli.setup import setup
from raftudp.errors import RaftudpError
from raftudp.formats.wire.keys import application_key_text
from raftudp.operations.systemd import installation
from raftudp.operations.systemd.machine_files import KEY, TOKEN, machine_files
from raftudp.server.runtime.key_files.key_creation import new_key_text
from tests.operations.administration.backup_source import CLUSTER, Source, backed_up, stream
from tests.operations.systemd.wanted_setup import WANTED

SERVERS = "ss-0=10.0.0.1:6000,ss-1=10.0.0.2:6001,ss-2=10.0.0.3:6000"


def set_up(root: Path, *options: str, name: str = "ss-1", servers: str = SERVERS) -> Result:
    words = ["--root", str(root), "--name", name, "--servers", servers, *options]
    return CliRunner().invoke(setup, words, catch_exceptions=False)


def contents(root: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in root.rglob("*") if path.is_file()}


@pytest.mark.parametrize("umask", [0, 0o077])
def test_only_root_and_the_services_can_read_secrets(tmp_path: Path, umask: int) -> None:
    """The services can reach them, whatever the umask is."""
    before = os.umask(umask)
    try:
        assert set_up(tmp_path, "--new-key", "--gateway", "--backups", "--etcd").exit_code == 0
    finally:
        os.umask(before)
    settings = tmp_path / "etc" / "raftudp"
    modes = {path.name: path.stat().st_mode & 0o777 for path in settings.iterdir()}
    names = ["key", "token", "ss-1.env", "http.env", "etcd-api.env", "backup.env"]
    assert modes == dict.fromkeys(names, 0o640)
    assert settings.stat().st_mode & 0o777 == 0o755
    assert "RAFTUDP_LISTEN=[::]:6001\n" in (settings / "ss-1.env").read_text()


def test_a_second_run_changes_only_what_was_asked(tmp_path: Path) -> None:
    """Key, token and added settings stay. All services get the new servers."""
    set_up(tmp_path, "--new-key", "--gateway", "--backups", "--etcd", "--metrics", "[::]:9600")
    settings = tmp_path / "etc" / "raftudp"
    added = (settings / "ss-1.env").read_text() + "# mine\nRAFTUDP_LOG_LEVEL=debug\n"
    (settings / "ss-1.env").write_text(added.replace("[::]:6001", "10.0.0.2:6001"))
    before = contents(tmp_path)
    assert set_up(tmp_path, "--new-key", servers=SERVERS.replace(".3:", ".9:")).exit_code == 0
    for path, text in contents(tmp_path).items():
        expected = before[path].replace(b"10.0.0.3:", b"10.0.0.9:")
        assert sorted(text.splitlines()) == sorted(expected.splitlines()), path


def test_etcds_api_is_added_to_an_installation(tmp_path: Path) -> None:
    """It shares the gateway's token, and has the gateway's sandbox. No other file changes."""
    set_up(tmp_path, "--new-key", "--gateway")
    before = contents(tmp_path)
    assert set_up(tmp_path, "--etcd").exit_code == 0
    after = contents(tmp_path)
    unit = tmp_path / "etc/systemd/system/raftudp-etcd.service"
    assert after.keys() - before.keys() == {unit, tmp_path / "etc/raftudp/etcd-api.env"}
    assert all(sorted(after[path].split()) == sorted(before[path].split()) for path in before)
    gateway = unit.with_name("raftudp-http.service").read_text()
    assert unit.read_text().endswith(gateway[gateway.index("Restart=") :])


@pytest.mark.parametrize(
    ("first", "chosen", "later", "listening"),
    [
        ("10.0.0.2", None, "10.0.0.2", "10.0.0.2:2479"),
        ("10.0.0.2", None, "10.0.0.9", "10.0.0.9:2479"),
        ("[fd00::2]", None, "[fd00::9]", "[fd00::9]:2479"),
        ("db-2", None, "db-2", "[::]:2479"),
        ("10.0.0.2", "127.0.0.1:2579", "10.0.0.9", "127.0.0.1:2579"),
    ],
)
def test_etcds_api_listens_in_the_network_of_the_replicas(
    tmp_path: Path, first: str, chosen: str | None, later: str, listening: str
) -> None:
    """It follows a new address of the machine. The port and a chosen address stay."""
    set_up(tmp_path, "--new-key", "--etcd", "--etcd-port", "2479", servers=f"ss-1={first}:6000")
    file = tmp_path / "etc/raftudp/etcd-api.env"
    if chosen is not None:
        file.write_text(f"{file.read_text()}RAFTUDP_LISTEN={chosen}\n")
    assert set_up(tmp_path, servers=f"ss-1={later}:6000").exit_code == 0
    settings = {line for line in file.read_text().splitlines() if not line.startswith("#")}
    assert settings == {f"RAFTUDP_SERVERS=ss-1={later}:6000", f"RAFTUDP_LISTEN={listening}"}


def test_the_key_is_copied_also_with_other_line_ends(tmp_path: Path) -> None:
    """The same copy is accepted again."""
    key = new_key_text()
    (tmp_path / "copy").write_bytes(key.replace("\n", "\r\n").encode("utf-16"))
    for _ in range(2):
        assert set_up(tmp_path, "--key-file", str(tmp_path / "copy")).exit_code == 0
    assert (tmp_path / KEY).read_text().split() == key.split()


@pytest.mark.parametrize(
    ("name", "key", "error"),
    [
        ("ss-1", new_key_text(), "has another key"),
        ("ss-1", application_key_text(new_key_text()), "the cluster key is needed"),
        ("ss-1", "", "is empty"),
        ("ss-2", None, "has the replica ss-1 already"),
        ("ss-7", None, "ss-7 is not among"),
    ],
    ids=["another key", "application key", "no key", "another name", "unknown name"],
)
def test_a_mistake_changes_nothing(tmp_path: Path, name: str, key: str | None, error: str) -> None:
    """The machine was set up before."""
    set_up(tmp_path, "--new-key")
    (tmp_path / "copy").write_text(key or "")
    before = contents(tmp_path)
    options = [] if key is None else ["--key-file", str(tmp_path / "copy")]
    result = set_up(tmp_path, *options, name=name)
    assert (result.exit_code, contents(tmp_path)) == (2, before)
    assert error in " ".join(result.output.split())


@pytest.mark.parametrize(
    ("name", "options", "error"),
    [
        ("ss-1", "--new-key --key-file x", "--new-key is for the first machine"),
        ("ss-1", "--new-key --token-file x", "--token-file needs --gateway"),
        ("ss-1", "--key-file missing", "--key-file missing can't be read (No such file"),
        ("ss-1", "--new-key --gateway --token-file .", "--token-file . can't be read (Is a dir"),
        ("ss-1", "--new-key --etcd-port 2479", "--etcd-port needs --etcd"),
        ("etcd-api", "--new-key", "can't be the name of a service"),
        ("backup", "--new-key", "can't be the name of a service"),
    ],
)
def test_wrong_options_write_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str, options: str, error: str
) -> None:
    """The settings of a replica named `backup` would replace those of the backups."""
    monkeypatch.chdir(tmp_path)
    result = set_up(tmp_path, *options.split(), name=name, servers=SERVERS.replace("ss-1", name))
    assert (result.exit_code, contents(tmp_path)) == (2, {})
    assert error in " ".join(result.output.split())


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_only_root_can_read_the_settings_of_restic(tmp_path: Path, encoding: str) -> None:
    """They turn backups on, get the form that systemd reads, and stay in a second run."""
    text = "export RESTIC_REPOSITORY=s3:x\r\n# mine\r\nRESTIC_PASSWORD=a=b"
    (tmp_path / "given").write_text(text, encoding)
    assert set_up(tmp_path, "--new-key", "--restic", str(tmp_path / "given")).exit_code == 0
    assert "raftudp-backup.timer" in set_up(tmp_path).output
    file = tmp_path / "etc/raftudp/restic.conf"
    assert file.read_bytes() == b"RESTIC_REPOSITORY=s3:x\n# mine\nRESTIC_PASSWORD=a=b\n"
    assert file.stat().st_mode & 0o777 == 0o600


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("hunter2", "write line 1"),
        ("RESTIC_PASSWORD=hunter2", "add RESTIC_REPOSITORY"),
        ("RESTIC_REPOSITORY=s3:x\nRESTIC_PASSWORD=''", "add RESTIC_PASSWORD"),
    ],
)
def test_wrong_settings_of_restic_write_nothing(tmp_path: Path, text: str, error: str) -> None:
    """The error does not show the password."""
    (tmp_path / "given").write_text(text)
    result = set_up(tmp_path / "root", "--new-key", "--restic", str(tmp_path / "given"))
    assert (result.exit_code, contents(tmp_path / "root")) == (2, {})
    assert error in result.output and "hunter2" not in result.output


def test_a_masked_unit_is_refused(tmp_path: Path) -> None:
    """It is a link to /dev/null, which must not be replaced. A pipe stands in for that device."""
    set_up(tmp_path, "--new-key", "--backups")
    os.mkfifo(tmp_path / "null")
    timer = tmp_path / "etc/systemd/system/raftudp-backup.timer"
    timer.unlink()
    timer.symlink_to(tmp_path / "null")
    result = set_up(tmp_path)
    assert (tmp_path / "null").is_fifo()
    assert result.exit_code == 2
    assert "systemctl unmask raftudp-backup.timer" in " ".join(result.output.split())


@pytest.mark.parametrize(("keep", "left"), [("1", "24"), ("0", "1234"), ("all", "1234")])
def test_old_backups_are_deleted_but_never_all(tmp_path: Path, keep: str, left: str) -> None:
    """A user may expect that KEEP=0 means no limit. A lost cluster's latest backup stays."""
    files = machine_files(tmp_path, WANTED._replace(has_backups=True))
    unit = files["etc/systemd/system/raftudp-backup.service"].text
    command = unit.rpartition("ExecStart=/bin/sh -c '")[2].partition("'\n")[0].replace("$$", "$")
    command = command.replace(
        f"{WANTED.programs}/raftudp", f"{shlex.quote(sys.executable)} -m raftudp"
    )
    lost = CLUSTER._replace(cluster_id=b"l" * 16)
    for day, cluster in enumerate([lost, lost, CLUSTER, CLUSTER], 1):
        backed_up(Source(data=stream(cluster)), tmp_path / f"raftudp-2020010{day}T021500Z")

    environment = os.environ | {"KEEP": keep}
    subprocess.run(["/bin/sh", "-c", command], cwd=tmp_path, env=environment, check=True)

    days = [path.name.partition("T")[0][-1] for path in sorted(tmp_path.iterdir())]
    assert "".join(days) == left


def test_no_key_is_created_without_the_option(tmp_path: Path) -> None:
    """Otherwise each machine would get another one."""
    assert "--new-key" in set_up(tmp_path).output
    assert not contents(tmp_path)


def test_commands_get_the_settings_of_the_cluster(tmp_path: Path) -> None:
    """Not if the user names other servers. Another program of that name is never replaced."""
    commands = tmp_path / "usr" / "local" / "bin"
    commands.mkdir(parents=True)
    (commands / "raftudp-shell").write_text("mine")
    (tmp_path / "raftudp").write_text('#!/bin/sh\necho "$RAFTUDP_SERVERS $RAFTUDP_KEY_FILE $1"')
    (tmp_path / "raftudp").chmod(0o755)
    installation.write_files(tmp_path, machine_files(tmp_path, WANTED._replace(programs=tmp_path)))
    for environment, told in (({}, f"ss-0=h:1 /{KEY} a b"), ({"RAFTUDP_SERVERS": "x"}, "x  a b")):
        output = subprocess.check_output([commands / "raftudp", "a b"], env=environment, text=True)
        assert output == told + "\n"
    assert (commands / "raftudp-shell").read_text() == "mine"


def test_services_are_enabled_and_started(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A stand-in records the calls of `systemctl`. Its error is shown."""
    systemctl = tmp_path / "systemctl"
    systemctl.write_text(f'#!/bin/sh\necho "$*" >> "{tmp_path}/calls"')
    systemctl.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    wanted = WANTED._replace(has_backups=True)
    files = machine_files(tmp_path, wanted)
    assert TOKEN not in files
    assert "ExecStart=/opt/x/bin/raftudp serve" in files["etc/systemd/system/raftudp@.service"].text
    installation.start_services(wanted, files)
    both = "raftudp@ss-0.service raftudp-backup.timer"
    calls = ["daemon-reload", f"enable {both}", f"reset-failed {both}", f"restart {both}"]
    assert (tmp_path / "calls").read_text().splitlines() == calls
    systemctl.write_text("#!/bin/sh\necho masked >&2; exit 1")
    with pytest.raises(RaftudpError, match="`systemctl daemon-reload` failed: masked"):
        installation.start_services(wanted, files)


def test_the_key_can_come_from_a_socket(tmp_path: Path) -> None:
    """Node gives its children a socket as standard input, and `/dev/stdin` can't open that."""
    key = new_key_text()
    command = [sys.executable, "-m", "raftudp", "setup", "--name", "ss-1", "--servers", SERVERS]
    ours, theirs = socket.socketpair()
    with ours:
        ours.sendall(key.encode())

    with theirs:
        subprocess.run([*command, "--root", tmp_path, "--key-file", "-"], stdin=theirs, check=True)

    assert (tmp_path / KEY).read_text().strip() == key.strip()


def test_only_one_file_can_be_standard_input(tmp_path: Path) -> None:
    result = set_up(tmp_path, "--key-file", "-", "--restic", "-")

    assert result.exit_code == 2
    assert "only one file can be standard input" in result.output
