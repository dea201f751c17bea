"""The command `raftudp`."""

from typing import NoReturn

from raftudp.common.start import start


def program() -> NoReturn:
    """Run the program `raftudp`."""
    start("raftudp.cli.dispatch")


if __name__ == "__main__":
    program()
