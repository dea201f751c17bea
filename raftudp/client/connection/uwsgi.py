"""Tells whether uWSGI will fork this process. Then no thread of a client may outlast a call.

uWSGI forks without Python's global lock. If another thread has that lock, the new worker waits for
it for ever, before any Python code runs. No hook runs before such a fork.
"""

from __future__ import annotations

import sys
from collections.abc import Callable


def uwsgi_will_fork() -> bool:
    """True in the master, always. Without a master, true until the first process becomes a worker:
    no Python code runs between that and its forks.
    """
    uwsgi = sys.modules.get("uwsgi")
    if uwsgi is None or not hasattr(uwsgi, "worker_id"):  # a module that only has this name
        return False
    return not (uwsgi.worker_id() or uwsgi.mule_id() or uwsgi.i_am_the_spooler())


def call_in_workers(function: Callable[[], None]) -> None:
    """Call `function` when a worker starts, unless the application replaces uWSGI's hook later."""
    names = vars(sys.modules["uwsgi"])
    earlier = names.get("post_fork_hook")

    def hook() -> None:
        if earlier is not None:
            earlier()
        function()

    names["post_fork_hook"] = hook
