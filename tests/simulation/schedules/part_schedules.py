"""Schedules for components that text scripts cannot test: the files of a disk, and a client's
watch.
"""

from random import Random

from raftudp.client.keys.watches import WatchProgress
from raftudp.client.requests import ListKeys
from raftudp.client.results import Listing
from raftudp.core.consensus.outputs import Outputs
from raftudp.core.store.keys.items import Item
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.formats.encoding.records import decode_command
from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.environment.disk import SimulatedFiles
from raftudp.simulation.schedules.scripted_cluster import CLUSTER, ScriptedCluster, opened
from raftudp.system.disk.log_file import segment_name
from raftudp.system.disk.log_records import writing_of
from raftudp.system.disk.recovery import recover


def changed_bit_on_a_disk(seed: int) -> None:
    """One bit of an entry changes on B's disk. B must start empty, and not with the changed entry.

    B has acknowledged a command, which is committed. The disk changes one bit of it. Then B
    restarts.
    """
    servers = opened("ABC", seed)
    command = b"a command that is on the disk"
    servers.propose("A", command)
    servers.settle()
    assert servers.status("A").commit_index == 4

    files = _disk_of(servers, "B")
    file = files.open(segment_name(1))
    bit = Random(seed).randrange(8 * len(command))
    offset = file.read(0, file.size()).index(command) + bit // 8
    file.write(offset, bytes([file.read(offset, 1)[0] ^ 1 << bit % 8]))

    recovery = recover(files, "B", lambda: ReplicatedState(decode_command))
    if recovery.instance is not None:
        servers.checks.check_recovered(recovery.instance.identity, recovery.instance.state, ())
    assert recovery.instance is None and recovery.damage is not None


def _disk_of(servers: ScriptedCluster, name: str) -> SimulatedFiles:
    """A disk with everything that this server has written."""
    files = SimulatedFiles()
    identity = servers.machines[name].identity
    log = recover(files, name, lambda: ReplicatedState(decode_command)).log
    log.begin(identity)
    cluster, hard_state, _, entries, _ = servers.disk(name)
    written = Outputs(
        joined_cluster=cluster, hard_state=hard_state, first_index=1, entries=list(entries)
    )
    log.write([writing_of(written, identity)])
    return files


def watch_continued_while_it_starts(_seed: int) -> None:
    """Check that a watch has no position before it has yielded its initial contents.

    The watch has read the contents, but its consumer has not taken them. Another process that
    continues the watch must list the keys again.
    """
    watch = WatchProgress(b"", None)
    item = Item(b"key", b"value", 4)
    watch.receive(Listing((item,), applied_index=6, first_applied_index=6, cluster=CLUSTER))
    continued = WatchProgress(b"", watch.position)
    if not isinstance(continued.next_request(1.0), ListKeys):
        raise Violation("watch", f"it continues at {watch.position} without {item}")
