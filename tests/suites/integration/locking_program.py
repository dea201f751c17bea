"""A client that takes turns with others in holding a lock, and records what it relied on.

Arguments: the key file and the addresses of the servers. Each line of its output is an event, with
the time of a clock that all processes on a machine share.
"""

import json
import random
import sys
import time
from typing import Final

from raftudp import Client, ClientError
from raftudp.common.clock import boot_us

TTL_S: Final = 2.0
LONGEST_USE_S: Final = 3.0


def note(event: str, token: int, time_us: int) -> None:
    """Print an event. `time_us` is a moment at which what it says was true."""
    sys.stdout.write(json.dumps({"event": event, "token": token, "time_us": time_us}) + "\n")
    sys.stdout.flush()


def hold(client: Client) -> None:
    """Get the lock, and rely on it for a while."""
    with client.lock("shared", ttl=TTL_S, timeout=60) as held:
        event = "granted"
        end_us = boot_us() + int(random.random() * LONGEST_USE_S * 1_000_000)
        while boot_us() < end_us:
            before_us = boot_us()  # the process may stand still at any place
            held.check()
            note(event, held.token, before_us)
            event = "relied"
            time.sleep(0.01)


def main(key_file: str, *servers: str) -> None:
    with Client(list(servers), key_file=key_file) as client:
        while True:
            try:
                hold(client)
            except ClientError:  # the lock was lost, or the cluster does not answer
                time.sleep(0.1)


if __name__ == "__main__":
    main(*sys.argv[1:])
