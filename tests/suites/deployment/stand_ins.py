"""Programs that record their calls. The test defines their answers."""

from __future__ import annotations

import os
import subprocess
import sys
from ast import literal_eval
from pathlib import Path

from tests.suites.deployment.manifests import ROOT

# A script starts these dozens of times. They import nothing, which would take most of their time.
_STAND_IN = """#!{python} -S
import sys
home, name, words = {home!r}, {name!r}, sys.argv[1:]
text = sys.stdin.read() if "-" in words or "--config=-" in words or "-i" in words else ""
if words[:1] == ["kustomize"]:
    text = open(words[1] + "/kustomization.yaml").read()
with open(home + "/calls", "a") as calls:
    print(repr([name, *words]), file=calls)
if text:
    with open(home + "/texts", "a") as texts:
        print(repr(text), file=texts)
for beginning, (status, answer) in eval(open(home + "/answers").read()).items():
    if " ".join([name, *words]).startswith(beginning):
        print(answer, end="", file=sys.stderr if status else sys.stdout)
        sys.exit(status)
"""


class StandIns:
    """A folder of programs that is first on the PATH."""

    def __init__(self, home: Path, *names: str) -> None:
        self._home = home
        self._answers: dict[str, tuple[int, str]] = {}
        (home / "bin").mkdir()
        for name in names:
            program = home / "bin" / name
            program.write_text(_STAND_IN.format(python=sys.executable, home=str(home), name=name))
            program.chmod(0o755)

    def answer(self, beginning: str, text: str = "", status: int = 0) -> None:
        """Define the output and exit status of calls that begin with these words.

        The first match counts.
        """
        self._answers[beginning] = (status, text)

    def run(self, script: str, *words: str) -> subprocess.CompletedProcess[str]:
        """Run a script of deploy/ with these programs."""
        (self._home / "answers").write_text(repr(self._answers))
        for name in ("calls", "texts"):
            (self._home / name).write_text("")
        environment = {**os.environ, "PATH": f"{self._home / 'bin'}:{os.environ['PATH']}"}
        environment.pop("DOCKER_BUILD_OPTIONS", None)
        return subprocess.run(
            [str(ROOT / "deploy" / script), *words],
            capture_output=True,
            text=True,
            check=False,
            env=environment,
            stdin=subprocess.DEVNULL,
        )

    @property
    def calls(self) -> list[str]:
        """The calls in the latest run, in order."""
        lines = (self._home / "calls").read_text().splitlines()
        return [" ".join(literal_eval(line)) for line in lines]

    @property
    def texts(self) -> list[str]:
        """The texts that they got on standard input, or as values for manifests."""
        return [literal_eval(line) for line in (self._home / "texts").read_text().splitlines()]

    def called(self, beginning: str) -> bool:
        """Whether there was such a call."""
        return any(call.startswith(beginning) for call in self.calls)
