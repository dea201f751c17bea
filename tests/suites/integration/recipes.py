"""The manual's recipes, and the processes that run them."""

import re
import shlex
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http.client import HTTPConnection
from pathlib import Path

from raftudp import LocalCluster
from tests.suites.integration.replicas import TIMEOUT_S, until_timeout
from tests.suites.manual import DOCS, blocks

RECIPES = {
    name[1]: program
    for page in [*sorted(DOCS.glob("guides/**/*.md")), DOCS / "reference/watches.md"]
    for program in blocks(page, "python")
    if (name := re.match(r"# (\w+\.py)\n", program.text))
}


def wait_until(condition: Callable[[], object]) -> None:
    assert any(condition() for _ in until_timeout())


@contextmanager
def paused(cluster: LocalCluster) -> Iterator[None]:
    """No replica answers."""
    for name in cluster.names:
        cluster.pause(name)
    yield
    for name in cluster.names:
        cluster.resume(name)


class Program(subprocess.Popen[bytes]):
    """A process whose output goes into a file."""

    def __init__(self, command: str, log: Path) -> None:
        self._log = log
        with log.open("ab") as file:
            super().__init__(
                shlex.split(command),
                cwd=log.parent,
                stdout=file,
                stderr=file,
                start_new_session=True,
            )

    @property
    def output(self) -> str:
        return self._log.read_text()

    def expect(self, pattern: str, times: int = 1) -> str:
        wait_until(lambda: len(re.findall(pattern, self.output)) >= times)
        return re.findall(pattern, self.output)[-1]

    def stop(self) -> int:
        self.terminate()
        return self.wait(TIMEOUT_S)

    def fetch(self, method: str = "GET", path: str = "/") -> bytes:
        port = int(self.expect(r"http://127.0.0.1:(\d+) "))
        connection = HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_S)
        try:
            connection.request(method, path)
            return connection.getresponse().read()
        finally:
            connection.close()


Start = Callable[[str], Program]
