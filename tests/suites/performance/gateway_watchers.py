"""How much 200 watchers of a gateway, and a slow one, slow down a writer that uses UDP.

    python -m tests.suites.performance.gateway_watchers

The writer runs in turns with and without the watchers. In one case they watch a setting that
changes ten times per second. In the other case each of them gets every write of the writer. The
watchers run on this machine, so they take processor time from the cluster too.
"""

from __future__ import annotations

import argparse
import json
import selectors
import socket
import subprocess
import sys
import time
from contextlib import ExitStack
from statistics import median

from raftudp import Client, LocalCluster
from raftudp.gateways.shared.access.management import add_token, rights_from
from tests.suites.integration.http_gateway.callers import (
    Http,
    cluster_options,
    gateway_process,
    until,
)

WATCHERS = 200
CASES = {"a setting": "settings/", "every write": "benchmark-"}
TICK_S = 0.1


class Watchers:
    """Connections that read their events without parsing them. One more reads 10 kB per second."""

    def __init__(self, http: Http, prefix: str, stack: ExitStack) -> None:
        request = f"GET /v1/watch?prefix={prefix}&after=now"
        self._slow, *fast = (
            stack.enter_context(http.open(request)).sock for _ in range(WATCHERS + 1)
        )
        self._selector = stack.enter_context(selectors.DefaultSelector())
        for connection in (self._slow, *fast):
            self._selector.register(connection, selectors.EVENT_READ)
        self._buffer = bytearray(4 << 20)
        self._tails: dict[socket.socket, bytes] = dict.fromkeys(fast, b"")
        until(lambda: self.have_all(b"event: ready"))

    def read(self) -> None:
        for (connection, *_), _ in self._selector.select(0):
            if connection is self._slow:
                connection.recv(1_000)
                continue
            size = connection.recv_into(self._buffer)
            assert size, "the gateway closed a watch"
            tail = self._tails[connection] + self._buffer[max(size - 1_000, 0) : size]
            self._tails[connection] = tail[-1_000:]

    def have_all(self, text: bytes) -> bool:
        self.read()
        return all(text in tail for tail in self._tails.values())


def rate(command: list[str], client: Client, watchers: Watchers | None) -> float:
    """The writes per second of one run. The setting changes with and without watchers."""
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as writer:
        while writer.poll() is None:
            client.put("settings/level", "info")
            if watchers:
                watchers.read()
            time.sleep(TICK_S)
        return json.loads(writer.stdout.readlines()[-1])["results"][0]["rate_per_s"]


def watched_rate(
    command: list[str], client: Client, http: Http, prefix: str
) -> tuple[float, float]:
    """The rate with watchers, and how long the last of them then needed for the last change."""
    with ExitStack() as stack:
        watchers = Watchers(http, prefix, stack)
        measured = rate(command, client, watchers)
        client.put(f"{prefix}~", "the end")
        began_s = time.monotonic()
        until(lambda: watchers.have_all(b"the end"))
        delay_s = time.monotonic() - began_s
    until(lambda: http.gauge("watches") == 0)
    return measured, delay_s


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", default="3")
    parser.add_argument("--outstanding", default="1", help="writes at the same time")
    options = parser.parse_args()
    with LocalCluster(has_disks=True) as cluster, gateway_process(cluster) as ((port, _), _):
        client = cluster.client()
        http = Http(port, add_token(client, "watchers", rights_from([""], [], [])))
        command = [sys.executable, "-m", "raftudp", "benchmark", *cluster_options(cluster)]
        command += ["--json", "--seconds", options.seconds, "--outstanding", options.outstanding]
        for case, prefix in CASES.items():
            runs = [
                (rate(command, client, None), *watched_rate(command, client, http, prefix))
                for _ in range(options.rounds)
            ]
            alone, watched, delay_s = map(median, zip(*runs, strict=True))
            shares = [with_them / without for without, with_them, _ in runs]
            print(
                f"{WATCHERS} watch {case}: {alone:,.0f} writes/s alone, {watched:,.0f} with them:"
                f" {median(shares):.1%} ({min(shares):.1%} to {max(shares):.1%});"
                f" the last change reached all after {delay_s:.2f} s"
            )


if __name__ == "__main__":
    main()
