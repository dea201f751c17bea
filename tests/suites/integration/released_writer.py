"""Writes with the client of the version that it is run with, until its standard input ends. Then it
prints what the writers were told.

Run by `released_version.ReleasedWriter`: KEY_FILE SERVER...
"""

import json
import sys
from dataclasses import asdict

from raftudp import Client
from tests.suites.integration.writers import Writers


def main() -> None:
    """Write until told to end."""
    key_file, *servers = sys.argv[1:]
    with Client(servers, key_file=key_file, timeout=30) as client:
        with Writers(client, 1, prefix="released", pause_s=0.01) as writers:
            writers.wait_for_more(1, 60)
            print("begun", flush=True)
            sys.stdin.read()
        print(json.dumps([asdict(told) for told in writers.told]))


if __name__ == "__main__":
    main()
