"""The command `raftudp-shell`."""

from typing import NoReturn

from raftudp.common.start import start


def program() -> NoReturn:
    """Run the program `raftudp-shell`."""
    start("raftudp_shell.program.launcher")


if __name__ == "__main__":
    program()
