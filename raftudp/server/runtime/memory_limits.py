"""Adjusts a replica's limits for data and history when its memory limit changes.

Kubernetes, Docker and systemd can all change that limit while the process runs. The replica's
limits follow it down and back, but never exceed their values at the start. A raise often ends with
the process, as for a pod that was resized in place. The next process could then not hold a store
that had grown meanwhile.
"""

import logging
from pathlib import Path

from raftudp.common.control_groups import control_groups
from raftudp.common.machine_memory import default_data_bytes_maximum, memory_maximum
from raftudp.common.sizes import size_text
from raftudp.core.store.keys.history import default_history_bytes
from raftudp.server.replica.replica import Replica
from raftudp.server.runtime.configuration import Configuration
from raftudp.server.runtime.log.telemetry import Telemetry


def follow_memory_limit(
    configuration: Configuration, replica: Replica, telemetry: Telemetry
) -> None:
    """Read the memory limit, and derive from it the limits that the user has not set."""
    if configuration.is_data_limit_given:
        return
    if not any(control_groups("memory", Path("/"))):
        return  # a process that can't open files now would get the memory of the whole machine

    memory_bytes = memory_maximum()
    fitting_bytes = default_data_bytes_maximum(memory_bytes)
    data_bytes = min(fitting_bytes, configuration.data_bytes_maximum)
    if data_bytes != replica.data_limit.bytes_maximum:
        replica.limit_data(data_bytes)
        telemetry.log_event(
            logging.INFO,
            "data_limit_changed",
            message=f"{telemetry.subject} now has {size_text(memory_bytes)} of memory, so its data"
            f" limit is {size_text(data_bytes)}.",
            data_bytes_maximum=data_bytes,
        )
    telemetry.handle_unused_memory(memory_bytes, data_bytes, fitting_bytes)

    if not configuration.is_history_limit_given:
        # This is done each time, because a store from a snapshot begins with the initial limit.
        replica.limit_history(default_history_bytes(data_bytes))
