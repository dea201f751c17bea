"""The helper that runs the programs of other tests at a terminal."""

from tests.suites.terminal_process import TerminalProcess


def test_close_waits_for_a_program_that_ends_slowly() -> None:
    """The program outlasts the 0.4 s after which pexpect gives up."""
    with TerminalProcess("sh", ["-c", "trap '' HUP INT; echo ready; sleep 1; exit 7"]) as process:
        process.expect_exact("ready")
        process.close(force=False)
        assert process.closed and process.exitstatus == 7
