"""Each command that advice prints runs as printed, in generated incidents.

The search begins with what a user types, and follows the printed commands through their refusals.
"""

import re
import shlex
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest
from click import ClickException

from raftudp.client.blocking_client import Client
from raftudp.errors import ConfigurationError
from raftudp_shell.program.options import client_addresses
from tests.diagnosis.incident import (
    CLUSTER,
    HELM_SHELL,
    OTHER_CLUSTER,
    REPLICA,
    Incident,
    Scene,
    random_incident,
)
from tests.marks import thorough

ID = CLUSTER.cluster_id.hex()
COMMAND = re.compile(
    r"^(?:\(umask 077; set -C; )?((?:raftudp|raftudp-shell|kubectl exec) [^<>\n]+)", re.MULTILINE
)
USAGE_REFUSAL = re.compile(
    r".*(not in the list|no such server|is \S+, not |both --servers and --gone"
    r"|servers differ from|occurs twice|Usage:).*"
)
FOUND = (
    Incident("pending newest empty", HELM_SHELL),
    Incident("empty empty empty newest empty", "c1", surplus=-2),
    Incident("missing empty empty", HELM_SHELL),
    Incident("missing empty silent", HELM_SHELL, marker="creating"),
    Incident("older pending empty newest missing", HELM_SHELL),
    Incident("missing older empty", REPLICA, surplus=-2),
    Incident("empty empty silent", "c1"),
    Incident("empty empty empty silent empty", HELM_SHELL, surplus=-2),
    Incident("newest newest older", "c1", surplus=2, marker="creating"),
    Incident("newest empty empty", move="renamed"),
    Incident("newest empty empty", move="replaced"),
    Incident("empty empty empty", move="replaced"),
    Incident("newest newest newest newest missing", surplus=-2, marker="recovering"),
)
"""Incidents whose advice once failed."""


def printed_commands(text: str) -> list[str]:
    """The commands of raftudp in a text, without their redirections."""
    return [command.strip() for command in COMMAND.findall(text.replace("CLUSTER-ID", ID))]


def first_texts(scene: Scene) -> Iterator[tuple[str, str]]:
    """What the user may type first, with its output."""
    typed = ["shell why", "shell status", "init", f"init --after-total-loss {ID}"]
    names = list(scene.listed)
    typed += [f"recover --from {name} --accept-data-loss" for name in (names[0], names[-1])]

    scene.enter(scene.pod)
    for line in typed:
        yield line, scene.run(line.split())
    yield "a client", scene.client_error()


def follow(scene: Scene, command: str) -> str:
    """Check a printed command, and return what it prints in turn."""
    for address, answer in scene.answers.items():
        is_foreign = answer.cluster == OTHER_CLUSTER
        assert not (is_foreign and address in command.partition("--gone")[0]), f"it lists {address}"

    words = shlex.split(command)
    pod = None
    if words[0] == "kubectl":
        end = words.index("--")
        pod = words[end - 1]
        words = words[end + 1 :]
        # The pod of Helm's shell can't know a pod that is up if no listed server answers.
        is_answered = any(address in scene.answers for address in scene.listed.values())
        is_blind = scene.pod == HELM_SHELL and not is_answered
        assert pod in scene.running or is_blind, f"the pod {pod} is not up"

    scene.enter(pod)
    words = ["shell", *words[1:]] if words[0] == "raftudp-shell" else words[1:]
    if words[0] == "member":
        words = ["shell", *words[3:], *words[:3]]
    options = scene.parse(words)
    if words[0] == "serve":
        return ""

    if words[0] == "backup":
        require_data(options["servers"], options["member"])
        return ""

    output = scene.run(as_init(words) if words[0] == "restore" else words)
    refusal = USAGE_REFUSAL.search(output)
    assert refusal is None, refusal[0]
    return output


def require_data(servers: str, member: str | None) -> None:
    """A client with this list finds data, and that of `member` if one is given."""
    with Client(list(client_addresses(servers))) as client:
        answers = [report.answer for report in client.status() if report.answer]

    holding = [answer.name for answer in answers if answer.cluster is not None]
    assert holding, "it finds no data"
    assert member is None or member in holding, f"it does not find {member}"


def as_init(words: Sequence[str]) -> list[str]:
    """The `init` that checks the servers as this `restore` does, and needs no backup."""
    options = [word for word in words[1:] if word not in ("-", "BACKUP")]
    if "--yes" in options:
        at = options.index("--yes")
        del options[at : at + 2]
    return ["init", *options]


def faults_of(scene: Scene) -> list[str]:
    faults = []
    seen = set()
    texts = list(first_texts(scene))
    while texts:
        source, text = texts.pop(0)
        for command in printed_commands(text):
            if command in seen:
                continue
            seen.add(command)

            try:
                texts.append((command, follow(scene, command)))
            except (AssertionError, ClickException, ConfigurationError) as error:
                why = str(error).splitlines()[0]
                faults.append(f"{why}\n  advised: {command}\n  by: {source}")
    return faults


@pytest.mark.parametrize(
    "incident",
    [
        *FOUND,
        *map(random_incident, range(15)),
        *thorough(*map(random_incident, range(15, 400))),
    ],
    ids=str,
)
def test_printed_commands_run(
    incident: Incident, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    faults = faults_of(Scene(incident, tmp_path, monkeypatch))
    assert not faults, "\n".join(faults)
