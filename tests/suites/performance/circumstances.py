"""What is saved with each measurement: the commit, the machine and the version of Python."""

import os
import platform
import re
import sysconfig
from pathlib import Path

from tests.suites.performance.measuring import AbsentError
from tests.suites.performance.sides import output_of


def commit() -> str:
    """The latest one that changed code."""
    code = ("--", "*.py", "*.c")
    try:
        name = output_of(["git", "log", "-1", "--format=%h", *code]).strip()
        changes = output_of(["git", "status", "--porcelain", *code])
    except AbsentError, OSError:
        return "unknown"
    return f"{name} with changes" if changes else name


def machine() -> str:
    model = re.search(r"^model name\s*: (.*)$", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    name = model[1] if model else platform.machine()
    kernel = platform.release().partition("-")[0]
    return f"{len(os.sched_getaffinity(0))} processors ({name}), Linux {kernel}"


def python() -> str:
    name = f"CPython {platform.python_version()}"
    if "--enable-optimizations" not in str(sysconfig.get_config_var("CONFIG_ARGS")):
        name += " (built without optimisations)"
    return name
