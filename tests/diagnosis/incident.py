"""A cluster after an incident, on a fake network and a fake Kubernetes, for the real commands.

Only the requests for a status get answers, so no command can change anything.
"""

import os
import random
import socket
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

import click
import pytest
from click.testing import CliRunner

from raftudp.cli.main import main
from raftudp.client.blocking_state import BlockingState
from raftudp.client.inspection import explanation
from raftudp.client.requests import TimedQuestions
from raftudp.client.session.roster import AnswerSource, Roster
from raftudp.core.consensus.vocabulary import Cluster, Member, Membership, ServerId
from raftudp.diagnosis.environment import places_of
from raftudp.errors import NoAnswer
from raftudp.formats.wire.client_messages import (
    Follower,
    LeaderHint,
    RefusalReason,
    Status,
    StatusAnswer,
)
from raftudp.operations.administration import administrative_command
from raftudp.system.kubernetes.api import KubernetesApi, Object
from raftudp.system.marker.content import MarkerContent, MarkerState, content_to_json
from raftudp.system.network.addresses import parse_named_servers
from tests.diagnosis.reported_server import Server

CLUSTER = Cluster(b"c" * 16, 1, b"e" * 16)
OTHER_CLUSTER = Cluster(b"x" * 16, 1, b"e" * 16)
TERMINAL = "terminal"
HELM_SHELL = "ss-shell-7d9f5-x7k2p"
REPLICA = "replica"
USERS = (TERMINAL, "c1", HELM_SHELL, REPLICA)
FATES = ("newest", "older", "empty", "silent", "pending", "missing")
MOVES = ("moved", "taken", "replaced", "renamed", "outdated")
MARKERS = ("created", "first-members", "missing", "creating", "recovering")


class Incident(NamedTuple):
    """What happened to a cluster, and what its user knows."""

    fates: str
    """One of `FATES` for each member, separated by spaces. The pod of a silent replica runs."""
    user: str = TERMINAL
    """One of `USERS`: where the user's commands run."""
    surplus: int = 0
    """How many servers the user's list has too many. It is too short if this is negative."""
    move: str = ""
    """What became of the machines, outside Kubernetes:

        moved       The empty servers have new addresses.
        taken       The same, and another cluster answers at their old addresses.
        replaced    The same as `taken`, but the empty servers have new names too.
        renamed     The empty servers have new names.
        outdated    All members have new addresses, and the list has the old ones.
    """
    marker: str = "created"
    """One of `MARKERS`. With `first-members`, the marker file lacks the members that were added."""

    def __str__(self) -> str:
        return " ".join(str(word) for word in self if word)


def random_incident(seed: int) -> Incident:
    choose = random.Random(seed)
    count = choose.choice((3, 5))
    weights = choose.choice(((2, 2, 6, 1, 1, 1), (0, 0, 8, 1, 1, 1), (4, 1, 1, 1, 1, 1)))
    fates = choose.choices(FATES, weights, k=count)

    user = choose.choice(USERS)
    move = choose.choice(("", *MOVES)) if user == TERMINAL else ""
    marker = choose.choices(MARKERS, (8, 2, 1, 1, 1))[0]
    if marker == "creating" and move in ("replaced", "renamed"):
        move = ""  # `init` can't finish a creation whose servers no longer exist

    return Incident(" ".join(fates), user, choose.choice((0, 0, -2, 2)), move, marker)


def _address(name: str, service: str = "ss-service") -> str:
    return f"{name}.{service}.invalid:6000"


class Scene:
    """The servers, the marker file and the pods of an incident."""

    def __init__(self, incident: Incident, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.incident = incident
        self.fates = {f"ss-{n}": fate for n, fate in enumerate(incident.fates.split())}
        self.is_kubernetes = incident.user != TERMINAL
        self._monkeypatch = monkeypatch

        service = "new" if incident.move == "outdated" else "ss-service"
        self._members = [Server(name, _address(name, service)).member for name in self.fates]
        self.answers: dict[str, StatusAnswer] = {}
        """The status of each server that answers, by address."""
        names = [f"ss-{n}" for n in range(len(self.fates) + incident.surplus)]
        self.listed = {name: _address(name) for name in names}
        for member in self._members:
            self._start(member)

        self.running = self._having("newest", "older", "empty", "silent")
        """The names of the pods in which a command can run."""
        self.pod = incident.user
        if incident.user == REPLICA:
            self.pod = self.running[-1] if self.running else "c1"
        self.running.append(self.pod)

        self._write_files(folder)
        self._patch()

    def _having(self, *fates: str) -> list[str]:
        return [name for name, fate in self.fates.items() if fate in fates]

    # -- the servers ------------------------------------------------------------------------------

    def _start(self, member: Member) -> None:
        fate = self.fates[member.name]
        server = Server(member.name, member.address)
        server.durability = "disk"
        if fate == "empty":
            server.lose_memory()
            self._move(server)
        elif fate in ("newest", "older"):
            server.cluster = CLUSTER
            server.log = (2, 9) if fate == "newest" else (1, 4)
            server.membership = Membership(tuple(self._members))
        else:
            return
        self.answers[server.address] = self._status(server)

    def _move(self, server: Server) -> None:
        """Give an empty server its new name or address, also in the user's list."""
        move = self.incident.move
        if move in ("taken", "replaced"):
            other = Server(server.name, server.address)
            other.cluster = OTHER_CLUSTER
            other.state = "ready"
            other.membership = Membership((other.member,))
            self.answers[other.address] = other.status()._replace(role="leader")

        is_listed = move != "outdated" and self.listed.pop(server.name, None)
        if move in ("moved", "taken", "replaced"):
            server.address = _address(server.name, "new")
        if move in ("replaced", "renamed"):
            server.name = server.name.replace("ss", "new")
        if is_listed:
            self.listed = dict(sorted({**self.listed, server.name: server.address}.items()))

    def _status(self, server: Server) -> StatusAnswer:
        holding = self._having("newest") + self._having("older")
        needed = len(self.fates) // 2 + 1
        if len(holding) >= needed:
            server.state = "ready" if server.cluster else "returning"
            if server.name == holding[0]:
                server.followers = tuple(
                    Follower(name, 9, 0, 9, 9 if name in holding else None)
                    for name in self.fates
                    if name != server.name
                )
            leader = LeaderHint(holding[0], dict(self._named_members())[holding[0]])
            return server.status()._replace(leader=leader, uptime_s=99)

        server.is_open = False
        if not holding:
            server.state = "total-loss"
        elif len(self.fates) - len(self._having("empty")) < needed:
            server.state = "quorum-lost"
        else:
            server.state = "no-quorum"
        return server.status()._replace(uptime_s=99)

    def _named_members(self) -> tuple[tuple[str, str], ...]:
        return tuple((member.name, member.address) for member in self._members)

    # -- the files and the pods -------------------------------------------------------------------

    def _write_files(self, folder: Path) -> None:
        (folder / "key").touch(0o600)
        (folder / "key").write_text("ab" * 32)
        self._marker = self._marker_content()
        if self._marker is not None and not self.is_kubernetes:
            (folder / "marker").write_text(content_to_json(self._marker))

        marker = "configmap:raft/marker" if self.is_kubernetes else str(folder / "marker")
        self.settings = {
            "RAFTUDP_SERVERS": ",".join(f"{name}={at}" for name, at in self.listed.items()),
            "RAFTUDP_KEY_FILE": str(folder / "key"),
            "RAFTUDP_MARKER": marker,
        }

    def _marker_content(self) -> MarkerContent | None:
        members = tuple(self._members)
        match self.incident.marker:
            case "missing":
                return None
            case "first-members":
                return MarkerContent(MarkerState.CREATED, CLUSTER, Membership(members[:3]))
            case "recovering":
                survivors = [one for one in members if self.fates[one.name] == "newest"]
                survivor = Membership((survivors[-1] if survivors else members[0],))
                cluster = CLUSTER._replace(epoch=2)
                return MarkerContent(
                    MarkerState.RECOVERING, cluster, survivor, self._named_members()
                )
            case state:
                return MarkerContent(MarkerState[state.upper()], CLUSTER, Membership(members))

    def read(self, path: str) -> Object | None:
        """Answer as the API server of Kubernetes."""
        kind, name = path.split("/")[-2:]
        if kind == "configmaps":
            data = {"marker": content_to_json(self._marker)} if self._marker else {}
            return {"metadata": {"ownerReferences": []}, "data": data}
        if kind == "statefulsets":
            specification = {"replicas": len(self.fates), "volumeClaimTemplates": [{}]}
            metadata = {"name": name, "uid": name, "generation": 1}
            return {"metadata": metadata, "spec": specification}

        if self.fates.get(name, "missing") == "missing":
            return None
        if name not in self.running:
            return {"metadata": {}, "status": {"phase": "Pending"}}
        containers = [{"state": {"running": {}}}]
        return {"metadata": {}, "status": {"phase": "Running", "containerStatuses": containers}}

    def _patch(self) -> None:
        async def ask_servers(_client: object, questions: TimedQuestions) -> dict[str, object]:
            return {str(one.server): self._answer(one.server, one[0]) for one, _ in questions}

        async def result_of(*_: object) -> NoAnswer:
            raise NoAnswer("no leader", "no-leader")

        def resolve(*_: object, **__: object) -> None:
            raise socket.gaierror(socket.EAI_NONAME, "unknown")

        patch = self._monkeypatch.setattr
        patch(BlockingState, "ask_servers", ask_servers)
        patch(BlockingState, "result_of", result_of)
        patch(socket, "getaddrinfo", resolve)
        patch(explanation, "ELECTION_S", 0)
        patch(administrative_command, "PAUSE_S", 0)
        patch(KubernetesApi, "of_this_pod", lambda **_: self if self.is_kubernetes else None)
        patch(os, "getppid", lambda: 0 if self.is_kubernetes else 7)

    def _answer(self, address: str, request: object) -> StatusAnswer | NoAnswer:
        if isinstance(request, Status) and address in self.answers:
            return self.answers[address]
        return NoAnswer(f"{address} did not answer", "silent")

    # -- the user ---------------------------------------------------------------------------------

    def enter(self, pod: str | None) -> None:
        """Give the next commands the settings of a pod, or none."""
        settings = {**self.settings, "HOSTNAME": pod}
        if self.incident.user == HELM_SHELL and pod in self.fates:
            settings["RAFTUDP_SERVERS"] = self._list_at_start(pod)

        for name, value in settings.items():
            if pod is None:
                self._monkeypatch.delenv(name, raising=False)
            else:
                self._monkeypatch.setenv(name, value)

    def _list_at_start(self, pod: str) -> str:
        """The list of a replica's pod. Helm changes the list with the number of replicas, but
        restarts no pod for that. So the first pods list three servers until they lose their data.
        """
        names = list(self.fates)
        was_scaled = self.incident.marker != "creating"
        if was_scaled and pod in names[:3] and self.fates[pod] != "empty":
            names = names[:3]
        return ",".join(f"{name}={_address(name)}" for name in names)

    def parse(self, words: Sequence[str]) -> dict[str, object]:
        """The options of `raftudp WORDS`. Raises the parser's error."""
        command = main.get_command(click.Context(main), words[0])
        return command.make_context(words[0], list(words[1:])).params

    def run(self, words: Sequence[str]) -> str:
        """The output of `raftudp WORDS`."""
        name, *rest = words
        command = main.get_command(click.Context(main), name)
        arguments = ["--timeout", "0.001", *rest]
        return CliRunner().invoke(command, arguments, catch_exceptions=False).output

    def client_error(self) -> str:
        """The error of a read that the listed servers have refused, or did not answer."""
        places = places_of(self.settings["RAFTUDP_MARKER"], self.settings["RAFTUDP_KEY_FILE"])
        addresses = [at for _, at in parse_named_servers(self.settings["RAFTUDP_SERVERS"])]
        roster = Roster(tuple(addresses), places)
        for server in list(roster.servers.values()):
            if answer := self.answers.get(server.address):
                identity = ServerId(answer.name, answer.instance_id)
                source = AnswerSource(server.address, identity, b"", answer.cluster)
                roster.admit(source, server, 0)
                roster.note_names(answer.membership)
                roster.note_refusal(server, _refusal(answer), answer.leader)
        return str(roster.explain(0))


def _refusal(answer: StatusAnswer) -> RefusalReason:
    if answer.state == "quorum-lost":
        return RefusalReason.QUORUM_LOST
    if answer.state == "total-loss":
        return RefusalReason.TOTAL_LOSS
    return RefusalReason.NOT_LEADER if answer.cluster else RefusalReason.EMPTY
