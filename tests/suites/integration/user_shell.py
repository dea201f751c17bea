"""A shell into which tests paste the manual's commands, with addresses and files of their own."""

import os
import re
import select
import shutil
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from socket import SOCK_DGRAM, SOCK_STREAM

import pytest

from tests.suites.integration.replicas import TIMEOUT_S, free_ports
from tests.suites.integration.up_process import environment

PROGRAMS = "cat chown curl env etcdctl etcdutl grep install jq ln ls mv openssl rm sh sleep tail"
"""Commands find only these and raftudp, so that a new example can't run `systemctl` by mistake."""
_HOST = r"(?:\d+\.\d+\.\d+\.\d+|localhost|\[::\])"


class Ports(dict[str, int | str]):
    """The test's port for each address of the manual. A new address gets a free one."""

    def __missing__(self, address: str) -> int:
        (port,) = free_ports(1, SOCK_DGRAM if ":600" in address else SOCK_STREAM)
        self[address] = port
        return port

    def applied(self, text: str) -> str:
        """The text with these ports of the loopback address."""
        text = re.sub(rf"{_HOST}:[\d$i]+", lambda found: f"127.0.0.1:{self[found[0]]}", text)
        assert set(re.findall(_HOST, text)) <= {"127.0.0.1"}, f"another host:\n{text}"
        assert not re.search(r"://(?!127\.0\.0\.1:)", text), f"another host:\n{text}"
        return text


class UserShell:
    """One process of dash, so variables and functions last from one block to the next."""

    def __init__(self, directory: Path, ports: Ports, **variables: str) -> None:
        self.directory = directory
        self.ports = ports
        (directory / "bin").mkdir(parents=True)
        for name in ("raftudp", "raftudp-shell"):
            (directory / "bin" / name).symlink_to(Path(sys.executable).with_name(name))
        for name in PROGRAMS.split():
            if path := shutil.which(name):
                (directory / "bin" / name).symlink_to(path)
        (directory / ".curlrc").write_text("fail")  # an error of HTTP fails the command
        defaults = {
            **environment(directory),
            **dict.fromkeys(("HOME", "CURL_HOME"), str(directory)),
            **dict.fromkeys(("ETCDCTL_DIAL_TIMEOUT", "ETCDCTL_COMMAND_TIMEOUT"), f"{TIMEOUT_S}s"),
            "ETCDCTL_ENDPOINTS": ports.applied("127.0.0.1:2379"),
            "RAFTUDP_TIMEOUT": str(2 * TIMEOUT_S),
            "PATH": str(directory / "bin"),
            "no_proxy": "*",
        }
        self.process = subprocess.Popen(
            [shutil.which("dash"), "-eu"],
            cwd=directory,
            env=defaults | variables,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )

    def run(self, commands: str) -> str:
        """Returns all output. Each command must succeed."""
        for name in PROGRAMS.split():
            if f"{name} " in commands and not shutil.which(name):
                pytest.skip(f"{name} is not installed")
        installation = r"[\s=](/etc|/opt|/usr|/var)/|raftudp setup (?!--root)"
        outside = commands.replace(str(self.directory.parent), ".")
        assert not re.search(installation, outside), f"this may change the machine:\n{commands}"
        # etcdctl refuses an option whose variable is set.
        commands = re.sub("etcdctl --endpoints", r"env -u ETCDCTL_ENDPOINTS \g<0>", commands)
        if commands.startswith("#!"):  # a file of its own
            commands = f"(\n{commands})"
        (self.directory / ".commands").write_text(self.ports.applied(commands))
        print(". ./.commands </dev/null >.output 2>&1; echo", file=self.process.stdin, flush=True)
        print(f"$ {commands.strip()}")
        has_ended = select.select([self.process.stdout], [], [], 5 * TIMEOUT_S)[0]
        has_succeeded = has_ended and self.process.stdout.readline()
        output = (self.directory / ".output").read_text()
        (self.directory / ".output").unlink()  # a server in the background may write on
        print(output)
        assert has_succeeded and "Traceback" not in output, f"{commands}\n{output}"
        return output

    def close(self) -> None:
        """End the shell, and all that it has started."""
        with self.process, suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)


def missing_lines(shown: str, printed: str) -> list[str]:
    """The lines that a page shows and a command did not print. Numbers and spaces may differ."""

    def plain(text: str) -> str:
        return " ".join(re.sub(r"(?<!ss-)\d[\d.]*(?: [KMG]iB)?", "0", text).split())

    return [
        line for line in shown.splitlines() if line != "..." and plain(line) not in plain(printed)
    ]
