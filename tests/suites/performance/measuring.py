"""What all benchmarks need: options, progress, and the time and memory that processes use."""

import argparse
import compileall
import os
import re
import resource
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

TICKS_PER_S = os.sysconf("SC_CLK_TCK")
USER_FIELD = 11
"""The place of the time in user mode, behind the process's name. The next one is for the kernel."""


class AbsentError(Exception):
    """A system cannot be measured here. The text has the reason."""


class Throughput(NamedTuple):
    """The result of one run of a load generator."""

    rate_per_s: float
    processor_us: float
    """The processor time of all servers during the run, divided by the number of calls."""


def processor_s(processes: Iterable[int]) -> float:
    """The time of all threads of these processes, in user mode and in the kernel."""
    ticks = 0
    for process in processes:
        # The name, in brackets, can contain spaces.
        fields = Path(f"/proc/{process}/stat").read_text().rpartition(")")[2].split()
        ticks += sum(map(int, fields[USER_FIELD : USER_FIELD + 2]))
    return ticks / TICKS_PER_S


def resident_bytes(process: int | str = "self") -> int:
    return int(Path(f"/proc/{process}/statm").read_text().split()[1]) * resource.getpagesize()


def peak_bytes(process: int) -> int:
    """The most resident memory since the start or `reset_peak`. 0 if the process was killed."""
    found = re.search(r"VmHWM:\s*(\d+) kB", Path(f"/proc/{process}/status").read_text())
    return int(found[1]) * 1_024 if found else 0


def reset_peak(process: int) -> None:
    Path(f"/proc/{process}/clear_refs").write_text("5")


def tell(text: str) -> None:
    """Print the progress."""
    print(text, file=sys.stderr, flush=True)


def parser_for(text: str | None) -> argparse.ArgumentParser:
    formatter = argparse.RawDescriptionHelpFormatter
    return argparse.ArgumentParser(description=text, formatter_class=formatter)


def write_bytecode(*folders: Path) -> None:
    """Compile the modules in `folders`, so that measured processes load these from bytecode.

    A warm-up round is not enough: with PYTHONDONTWRITEBYTECODE, every process compiles them again.
    """
    for folder in folders:
        compileall.compile_dir(folder, quiet=1)
