"""The setup that the tests for systemd ask for."""

from pathlib import Path

from raftudp.operations.systemd.machine_files import MachineSettings

WANTED = MachineSettings("ss-0", {"ss-0": "h:1"}, Path("/opt/x/bin"), may_create_key=True)
