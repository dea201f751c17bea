"""Runs of the tests at the same time don't take each other's ports."""

import subprocess
import sys

from tests.integration.replicas import ROOT, free_ports

TAKE_ALL = """
from tests.integration.replicas import PORTS, free_ports
print(*(free_ports(1)[0] for _ in PORTS))
"""


def test_another_process_gets_other_ports() -> None:
    """A port is reserved before a server has bound it."""
    ours = free_ports(3)
    output = subprocess.check_output([sys.executable, "-c", TAKE_ALL], cwd=ROOT)
    theirs = set(map(int, output.split()))
    assert theirs and theirs.isdisjoint(ours)
