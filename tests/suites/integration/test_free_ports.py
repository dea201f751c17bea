"""Runs of the tests at the same time don't take each other's ports."""

import subprocess
import sys

from tests.suites.integration.replicas import ROOT, free_ports

TRY_OURS_FIRST = """
from itertools import chain
from tests.suites.integration import replicas
replicas._NEXT_PORTS = chain({ours}, replicas._NEXT_PORTS)
print(*replicas.free_ports(3))
"""


def test_another_process_gets_other_ports() -> None:
    """A port is reserved before a server has bound it."""
    ours = free_ports(3)
    program = TRY_OURS_FIRST.format(ours=ours)
    output = subprocess.check_output([sys.executable, "-c", program], cwd=ROOT)
    theirs = set(map(int, output.split()))
    assert theirs and theirs.isdisjoint(ours)
