"""Programs that record their calls. The test defines their answers."""

import os
import subprocess
from pathlib import Path
from shlex import quote

from tests.child_programs import run_program
from tests.suites.deployment.manifests import ROOT

# A script starts these dozens of times, and sh starts ten times as fast as Python.
_STAND_IN = r"""#!/bin/sh
home=${0%/bin/*} call="${0##*/} $*"
printf '%s\0' "$call" >>"$home/calls"
if [ "$1" = build ]; then env | grep ^BUILDX_ >"$home/build-environment"; fi
keep_text() { text=$(cat && echo .) && printf '%s\0' "${text%.}" >>"$home/texts"; }
for word; do
  case $word in - | --config=- | -i) keep_text ;; esac
done
if [ "$1" = kustomize ]; then keep_text <"$2/kustomization.yaml"; fi
. "$home/answers"
"""


class StandIns:
    """A folder of programs that is first on the PATH."""

    def __init__(self, home: Path, *names: str) -> None:
        self._home = home
        self._answers: dict[str, tuple[int, str]] = {}
        (home / "bin").mkdir()
        for name in names:
            program = home / "bin" / name
            program.write_text(_STAND_IN)
            program.chmod(0o755)

    def answer(self, beginning: str, text: str = "", status: int = 0) -> None:
        """Define the output and exit status of calls that begin with these words.

        The first match counts.
        """
        self._answers[beginning] = (status, text)

    def run(self, script: str, *words: str) -> subprocess.CompletedProcess[str]:
        """Run a script of deploy/ with these programs."""
        cases = [
            f"{quote(beginning)}*) printf %s {quote(text)} >&{2 if status else 1}; exit {status} ;;"
            for beginning, (status, text) in self._answers.items()
        ]
        (self._home / "answers").write_text("\n".join(["case $call in", *cases, "esac\n"]))
        for name in ("calls", "texts"):
            (self._home / name).write_text("")
        environment = {**os.environ, "PATH": f"{self._home / 'bin'}:{os.environ['PATH']}"}
        environment.pop("DOCKER_BUILD_OPTIONS", None)
        return run_program(
            [str(ROOT / "deploy" / script), *words], env=environment, stdin=subprocess.DEVNULL
        )

    @property
    def calls(self) -> list[str]:
        """The calls in the latest run, in order."""
        return self._recorded("calls")

    @property
    def texts(self) -> list[str]:
        """The texts that they got on standard input, or as values for manifests."""
        return self._recorded("texts")

    @property
    def build_environment(self) -> list[str]:
        """The BUILDX variables of the latest `docker build`, as NAME=VALUE."""
        return (self._home / "build-environment").read_text().splitlines()

    def _recorded(self, name: str) -> list[str]:
        return [one for one in (self._home / name).read_text().split("\0") if one]

    def called(self, beginning: str) -> bool:
        """Whether there was such a call."""
        return any(call.startswith(beginning) for call in self.calls)
