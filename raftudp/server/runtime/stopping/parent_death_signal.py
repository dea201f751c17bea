"""Ends a replica when the process that started it ends, even by `kill -9`.

The kernel sends the signal (prctl, PR_SET_PDEATHSIG). So it also ends a replica that is stuck or
suspended. A thread of the replica that watches the parent can't do that, and is used only on other
systems than Linux.

The replica asks for the signal itself after its start. The parent can't do it in a `preexec_fn`,
which runs between fork and exec and can deadlock if the parent has threads. The signal comes when
the parent's *thread* that started the replica ends, so that thread must live as long as the
replica.
"""

import ctypes
import os
import signal
import threading
import time

from raftudp.common.system import IS_LINUX

PARENT_VARIABLE = "RAFTUDP_PARENT_PROCESS"
"""The environment variable with the process ID of the program that started this replica."""

_CHECK_INTERVAL_S = 0.2
_PR_SET_PDEATHSIG = 1
"""The option of `prctl` that sets the parent-death signal, from `<linux/prctl.h>`."""


def kill_with_parent() -> bool:
    """Ask the kernel to kill this process when the parent ends, if the environment names a parent.
    Returns whether a parent is named.
    """
    parent = os.environ.pop(PARENT_VARIABLE, "")
    if parent:
        kill_after(int(parent))
    return bool(parent)


def kill_after(parent: int) -> None:
    """Arrange for this process to be killed when its parent, the process `parent`, ends. If the
    parent has already ended, this process is killed now.
    """
    if not IS_LINUX:
        threading.Thread(target=_watch, args=(parent,), name="parent", daemon=True).start()
        return
    prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)
    if os.getppid() != parent:
        os.kill(os.getpid(), signal.SIGKILL)


def _watch(parent: int) -> None:
    while os.getppid() == parent:
        time.sleep(_CHECK_INTERVAL_S)
    os.kill(os.getpid(), signal.SIGKILL)


def prctl(option: int, argument: int) -> None:
    """Change an attribute of this process. May raise OSError."""
    library = ctypes.CDLL(None, use_errno=True)
    if library.prctl(option, argument, 0, 0, 0) != 0:
        raise OSError(ctypes.get_errno(), f"prctl({option}, {argument})")
