"""A default has one definition. Where a text or a template must repeat it, the copy agrees."""

import re
from pathlib import Path

import pytest
import yaml

from raftudp.common.machine_memory import default_data_bytes_maximum
from raftudp.core.consensus.configuration import ELECTION_TIMEOUT_MS_MAXIMUM as LONGEST_MS
from raftudp.core.consensus.configuration import ELECTION_TIMEOUT_MS_MINIMUM as SHORTEST_MS
from raftudp.core.consensus.configuration import HEARTBEAT_MS
from raftudp.gateways.etcd.etcd_settings import PORT as ETCD_PORT
from raftudp.gateways.http.gateway_settings import PORT as HTTP_PORT
from raftudp.limits import MIB, SEGMENT_BYTES, SNAPSHOT_LOG_BYTES
from raftudp_shell.running.commands.log import ENTRIES_SHOWN
from raftudp_shell.running.commands.queue import FAILURES_SHOWN

ROOT = Path(__file__).resolve().parents[3]
CHART = yaml.safe_load((ROOT / "deploy/chart/values.yaml").read_text())
BACKUP_HOURS = CHART["prometheusRule"]["backupAgeHours"]
DATA_MIB = round(default_data_bytes_maximum(1024 * MIB) / MIB)
REFERENCE = "raftudp/docs/reference"
TEMPLATES = "deploy/chart/templates"
COPIES = [
    ("raftudp/docs/guides/operate/troubleshoot.md", f"for {SHORTEST_MS} to {LONGEST_MS} ms"),
    (f"{REFERENCE}/replicas.md", f"take {SHORTEST_MS} ms longer"),
    (f"{REFERENCE}/state-machines.md", f"takes {SHORTEST_MS} ms or more"),
    ("raftudp/core/consensus/RAFT.md", f"take {SHORTEST_MS} ms longer"),
    ("raftudp/simulation/schedules/README.md", f"clocks: by {HEARTBEAT_MS} ms"),
    (f"{REFERENCE}/limits.md", f"| 1 GiB | {DATA_MIB} MiB |"),
    ("raftudp/system/disk/README.md", f"after about {SNAPSHOT_LOG_BYTES // MIB} MiB"),
    ("raftudp/system/disk/README.md", f"segments of {SEGMENT_BYTES // MIB} MiB"),
    (f"{REFERENCE}/limits.md", f"volumes of {CHART['persistence']['size']}"),
    (f"{REFERENCE}/systemd.md", f"gateway | TCP {HTTP_PORT}"),
    (f"{REFERENCE}/systemd.md", f"gateway | TCP {ETCD_PORT}"),
    (f"{REFERENCE}/backups.md", f"succeeded for {BACKUP_HOURS} hours"),
    # The installer may not import a gateway, and the shell's table loads no command.
    ("raftudp/operations/systemd/machine_files.py", f"ETCD_PORT: Final = {ETCD_PORT}"),
    (
        "shell/raftudp_shell/parsing/command_table.py",
        f"failed jobs; the default is {FAILURES_SHOWN}",
    ),
    ("shell/raftudp_shell/parsing/command_table.py", f"up to 64; the default is {ENTRIES_SHOWN}"),
    # With `helm upgrade --reuse-values`, a template does not get the defaults of values.yaml.
    (f"{TEMPLATES}/_names.tpl", f"replicaCount | default {CHART['replicaCount']}"),
    (f"{TEMPLATES}/_replica.tpl", f'logFormat | default "{CHART["logFormat"]}"'),
    (f"{TEMPLATES}/_gateway.tpl", f'logFormat | default "{CHART["logFormat"]}"'),
    (f"{TEMPLATES}/backup.yaml", f"backupAgeHours | default {BACKUP_HOURS}"),
    (f"{TEMPLATES}/monitoring.yaml", f"backupAgeHours | default {BACKUP_HOURS}"),
    (f"{TEMPLATES}/monitoring.yaml", f'dig "replicaCount" {CHART["etcd"]["replicaCount"]}'),
    ("deploy/chart/monitoring/dashboard.json", f'"value": {BACKUP_HOURS * 3600}'),
]


@pytest.mark.parametrize(("path", "text"), COPIES)
def test_a_copy_has_the_value_of_the_default(path: str, text: str) -> None:
    assert re.search(re.escape(text) + r"(?!\d)", (ROOT / path).read_text()), f"write {text!r}"
