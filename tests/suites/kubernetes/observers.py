"""Processes that stay, for the two questions that tests repeat: the pods and the status.

A new `kubectl` for each question needs a tenth of a second of processor time, and a new shell in a
pod half a second.
"""

import json
import subprocess
from contextlib import closing, suppress
from http.client import HTTPConnection
from typing import Any
from urllib.parse import urlencode

_END = "end of the status"
_STATUS = f"""
import os, runpy, shutil, sys
while os.read(0, 1):
    sys.argv[1:] = ["--json", "-c", "status"]
    try:
        runpy.run_path(shutil.which("raftudp-shell"), run_name="__main__")
    except SystemExit:
        print({_END!r}, flush=True)
"""
"""Each run has a new client. One session of the shell would remember servers that have left."""


class Observers:
    """Those of one namespace. Each starts when it is needed, and again if it has ended."""

    def __init__(self, namespace: str) -> None:
        self._namespace = namespace
        self._proxy: subprocess.Popen[str] | None = None
        self._proxy_address = ""
        self._shells: dict[str, subprocess.Popen[str]] = {}

    def pods(self, label: str, timeout_s: float) -> list[dict[str, Any]]:
        """The pods with this label, as `kubectl get --output json` has them."""
        if self._proxy is None:
            self._proxy = self._start("proxy", "--port=0")
            assert self._proxy.stdout is not None
            self._proxy_address = self._proxy.stdout.readline().split()[-1]
        query = urlencode({"labelSelector": label})
        with closing(HTTPConnection(self._proxy_address, timeout=timeout_s)) as connection:
            connection.request("GET", f"/api/v1/namespaces/{self._namespace}/pods?{query}")
            answer = connection.getresponse()
            text = answer.read()
        assert answer.status == 200, text
        return list(json.loads(text)["items"])

    def status(self, pod: str) -> str:
        """The output of `raftudp-shell --json -c status` in a pod. Empty if it does not run."""
        if pod not in self._shells:
            self._shells[pod] = self._start("exec", "-i", pod, "--", "python", "-c", _STATUS)
        shell = self._shells[pod]
        told = ""
        assert shell.stdin is not None and shell.stdout is not None
        with suppress(BrokenPipeError):
            print(file=shell.stdin, flush=True)
        for line in shell.stdout:
            if line.strip() == _END:
                return told
            told += line
        _end(self._shells.pop(pod))
        return ""

    def close(self) -> None:
        for process in filter(None, [self._proxy, *self._shells.values()]):
            _end(process)
        self._proxy = None
        self._shells = {}

    def _start(self, *words: str) -> subprocess.Popen[str]:
        return subprocess.Popen(
            ["kubectl", "--namespace", self._namespace, *words],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )


def _end(process: subprocess.Popen[str]) -> None:
    with suppress(BrokenPipeError), process:
        process.kill()
    process.wait()
