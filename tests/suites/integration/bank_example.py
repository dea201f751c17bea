"""The state machine of the manual's guide, and the program that uses it.

Run as a program, this module writes `bank.py` into the directory that its argument names.
"""

import sys
from pathlib import Path

from tests.suites.manual import blocks

BANK, USAGE = (one.text for one in blocks("guides/python/state-machines.md", "python"))

if __name__ == "__main__":
    Path(sys.argv[1], "bank.py").write_text(BANK)
