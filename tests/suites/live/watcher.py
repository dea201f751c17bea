"""Asks for the status from a host of the lab, through a shell that runs all the time."""

import json
import subprocess
import sys
from typing import Any

from tests.suites.integration.replicas import (
    ROOT,
    TIMEOUT_S,
    RealCluster,
    clean_environment,
    until_timeout,
)
from tests.suites.live.lab import Lab


class Watcher:
    """A running `raftudp-shell --json` with pipes."""

    def __init__(self, lab: Lab, host: str, cluster: RealCluster) -> None:
        self._count = len(cluster.names)
        shell = [
            *(sys.executable, "-m", "raftudp_shell", "--servers", cluster.servers, "--json"),
            *("--key-file", str(cluster.key_file)),
        ]
        self._process = subprocess.Popen(
            lab.command(host, *shell),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            cwd=ROOT,
            env=clean_environment(),
        )

    def __enter__(self) -> Watcher:
        return self

    def __exit__(self, *_: object) -> None:
        self._process.kill()
        self._process.communicate()

    def status(self) -> dict[str, dict[str, Any]]:
        """The status of each server that answers, by name."""
        assert self._process.stdin is not None and self._process.stdout is not None
        self._process.stdin.write("status\n")
        self._process.stdin.flush()
        told = [json.loads(self._process.stdout.readline()) for _ in range(self._count)]
        return {one["name"]: one for one in told if "error" not in one}

    def wait_for_voter(self, name: str, *, not_as: str = "") -> str:
        """Wait until a new instance of a server is ready and a voter. Returns its ID."""
        seen: dict[str, dict[str, Any]] = {}
        for _ in until_timeout():
            seen = self.status()
            mine = seen.get(name, {"state": "silent"})
            if mine["state"] == "ready" and mine["incarnation"] != not_as:
                if {_voter(one, name) for one in _leaders(seen)} == {mine["incarnation"]}:
                    return str(mine["incarnation"])
        shown = {each: (one["role"], one["state"]) for each, one in seen.items()}
        raise AssertionError(
            f"{name} did not become a voter within {TIMEOUT_S} s; last status: {shown}"
        )


def _leaders(seen: dict[str, dict[str, Any]]) -> list[dict[str, Any]]:
    return [one for one in seen.values() if one["role"] == "leader"]


def _voter(leader: dict[str, Any], name: str) -> str | None:
    """The instance of the member with this name."""
    return next((m["incarnation"] for m in leader["membership"] if m["name"] == name), None)
