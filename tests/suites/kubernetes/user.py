"""A user who pastes the manual's commands into a shell.

Name each block by a call of `block` with two string literals. A test without a cluster finds these
calls, and so knows which blocks run here.
"""

import os
import signal
import subprocess
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryFile

from tests.suites.manual import CodeBlock


def changed(commands: CodeBlock, changes: Mapping[str, str]) -> str:
    """The commands with some texts replaced. Each text must occur."""
    script = commands.commands
    for old, new in changes.items():
        assert old in script, f"{commands.page} no longer has {old!r}"
        script = script.replace(old, new)
    return script


def paste(script: str, directory: Path, *, check: bool = True, **variables: str) -> str:
    """Run commands until one fails, and return all their output. There is no terminal."""
    script = script.replace("docker build", "docker build $DOCKER_BUILD_OPTIONS")
    # A pipe would stay open if a command in the background is left.
    with (
        TemporaryFile("w+") as output,
        subprocess.Popen(
            ["bash", "-eo", "pipefail", "-c", script.replace(" -ti ", " -i ")],
            cwd=directory,
            env=os.environ | variables,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
        ) as process,
    ):
        try:
            status = process.wait()
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
        output.seek(0)
        told = output.read()
    assert status == 0 or not check, f"{script}\nended with status {status}:\n{told}"
    return told
