"""The form of the advised commands: for this machine, or for a pod of Kubernetes."""

import subprocess
from pathlib import Path

import pytest

from raftudp.diagnosis import advice, commands
from raftudp.diagnosis.commands import NamedAddresses, Site, Subject
from raftudp.diagnosis.environment import places_of, pod_for_commands
from raftudp.diagnosis.places import Places

MARKER = "configmap:raft/raftudp-marker"
KEY_FILE = "/etc/raftudp/key/key"
SERVERS = (("ss-0", "ss-0.ss-service:6000"), ("ss-1", "ss-1.ss-service:6000"))
SETTINGS = {
    "HOSTNAME": "c1",
    "RAFTUDP_SERVERS": ",".join(f"{name}={address}" for name, address in SERVERS),
    "RAFTUDP_MARKER": MARKER,
    "RAFTUDP_KEY_FILE": KEY_FILE,
}


def recover_command(servers: NamedAddresses, places: Places) -> str:
    return commands.recover(Subject(Site(servers, places), survivor="ss-1"))


@pytest.mark.parametrize(("host", "pod"), [("c1", "c1"), ("ss-1", "ss-1"), ("job-x7", "ss-0")])
def test_commands_for_a_user_outside_the_pod_begin_with_kubectl(host: str, pod: str) -> None:
    """`kubectl exec c1 -ti -- raftudp-shell` runs in a pod, but its user copies commands into a
    terminal outside. A Job's pod ends, so the command names a replica's.
    """
    places = places_of(MARKER, KEY_FILE, {**SETTINGS, "HOSTNAME": host}, parent_process=0)
    command = f"kubectl exec -n raft -ti {pod} -- raftudp recover --from ss-1 --accept-data-loss"
    assert recover_command(SERVERS, places) == command


def test_a_backup_in_a_pod_goes_to_the_users_machine() -> None:
    """Without a terminal, which would change the bytes."""
    places = places_of(MARKER, KEY_FILE, SETTINGS, parent_process=0)
    command = commands.backup(Subject(Site(SERVERS, places)))
    assert command == "kubectl exec -n raft c1 -- raftudp backup - > backup"


def test_a_backup_on_the_users_machine_goes_to_the_pod() -> None:
    """The pod has no such file, so it gets the content on standard input."""
    places = places_of(MARKER, KEY_FILE, SETTINGS, parent_process=0)
    command = commands.restore(Subject(Site(SERVERS, places)))
    assert command == "kubectl exec -n raft -i c1 -- raftudp restore - < BACKUP"
    assert command.note == "Replace BACKUP by the file of the backup."


@pytest.mark.parametrize("namespace", ["default", None])
def test_a_command_in_a_pod_has_only_what_its_settings_lack(namespace: str | None) -> None:
    """They have the first servers with shorter names, and not those that joined later."""
    places = Places(known_in_pod=SERVERS, namespace=namespace)
    longer = [(name, address.replace(":", ".raft.svc:")) for name, address in SERVERS]
    start = "kubectl exec -ti c1 -- raftudp recover"
    assert recover_command(longer, places).startswith(f"{start} --from ")
    more = recover_command([*SERVERS, ("ss-2", "new:1")], places)
    assert more.startswith(f"{start} --servers {SETTINGS['RAFTUDP_SERVERS']},ss-2=new:1 --from ")


def test_a_cluster_with_other_names_needs_no_pod_c1() -> None:
    """Commands run in a replica's pod, unless older manifests give it no marker file to write."""
    settings = {**SETTINGS, "HOSTNAME": "orders-shell-x7", "RAFTUDP_SERVERS": "orders-0=orders-0:1"}
    assert places_of(MARKER, KEY_FILE, settings, parent_process=0).pod == "orders-0"
    assert pod_for_commands(settings, "orders-2") == "orders-2"
    assert pod_for_commands({"RAFTUDP_MARKER": "/etc/raftudp/marker/marker"}, "ss-2") == "c1"


@pytest.mark.parametrize(
    ("changed", "parent_process"),
    [
        ({}, 7),
        ({"RAFTUDP_MARKER": "configmap:raft/other"}, 0),
        ({"RAFTUDP_KEY_FILE": "other"}, 0),
        ({"RAFTUDP_SERVERS": "ss-0.ss-service:6000"}, 0),
    ],
)
def test_other_commands_run_where_they_are_shown(
    changed: dict[str, str], parent_process: int
) -> None:
    """In a shell inside the pod there is no `kubectl`.

    A command may only leave out what the pod's settings have.
    """
    places = places_of(MARKER, KEY_FILE, {**SETTINGS, **changed}, parent_process)
    command = recover_command(SERVERS, places)
    assert command.startswith("raftudp recover --servers ss-0=ss-0.ss-service:6000,ss-1=")
    assert f"--marker {MARKER} --key-file {KEY_FILE}" in command


def test_only_placeholders_are_explained() -> None:
    """They can stand anywhere, and a path can look like one."""
    command = commands.replace(Subject(Site(SERVERS, Places("FILES/marker")), ["ss-2"]))
    assert command.note == "Replace CLUSTER-ID by the `cluster_id` in the marker file."


def test_a_rescued_backup_is_private_and_is_not_overwritten(tmp_path: Path) -> None:
    """The shell would empty the only copy before a second attempt fails."""
    places = places_of(MARKER, KEY_FILE, SETTINGS, parent_process=0)
    command = commands.member_backup(Subject(Site(SERVERS, places), survivor="ss-1"))
    for body in ('echo "$@"', "false"):
        script = f"umask 022; kubectl() {{ {body}; }}; {command}"
        subprocess.run(["/bin/sh", "-c", script], cwd=tmp_path, check=False)
    saved = tmp_path / "backup-of-ss-1"
    assert saved.read_text() == "exec -n raft c1 -- raftudp backup --from ss-1 -\n"
    assert saved.stat().st_mode & 0o777 == 0o600


def test_the_backup_after_a_lost_marker_keeps_an_earlier_file(tmp_path: Path) -> None:
    places = places_of(MARKER, KEY_FILE, SETTINGS, parent_process=0)
    assert advice.MARKER_LOST.command is not None
    command = advice.MARKER_LOST.command(Subject(Site(SERVERS, places)))
    (tmp_path / "backup").write_text("saved")

    subprocess.run(
        ["/bin/sh", "-c", f"kubectl() {{ false; }}; {command}"], cwd=tmp_path, check=False
    )

    assert (tmp_path / "backup").read_text() == "saved"
