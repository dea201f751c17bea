"""Runs a program at a pseudo-terminal."""

import pexpect


class TerminalProcess(pexpect.spawn):  # noqa: TID251  # this class is the replacement
    """A `pexpect.spawn` that can be closed reliably on a busy machine."""

    def close(self, force: bool = True) -> None:
        """Close the terminal, and wait until the program has ended.

        A program that keeps running gets SIGHUP and SIGINT, and with `force` also SIGKILL.
        """
        try:
            super().close(force)
        except pexpect.ExceptionPexpect:
            # pexpect gives up 0.1 s after its last signal. Even a killed process can need longer,
            # because it waits for a processor or for the disk.
            self.wait()
            super().close(force)
