"""What each reader is told in each situation of `situations.txt`.

`REWRITE_SCENARIOS=1` writes the present texts into that file. Then read the difference.
"""

import operator
import os
import re
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

import pytest

from raftudp.client.coroutines import run_blocking
from raftudp.client.inspection import explanation
from raftudp.client.methods import survey
from raftudp.client.session.link_facts import LinkFacts
from raftudp.client.session.roster import AnswerSource, Roster
from raftudp.core.consensus.vocabulary import ServerId
from raftudp.diagnosis.commands import Site
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.own_state import NEW_POD_US, OwnStateJudge
from raftudp.diagnosis.reports import Explanation
from raftudp.errors import ClientError
from raftudp.formats.wire.client_messages import RefusalReason
from raftudp.operations.administration.administrative_command import CommandSettings
from raftudp.operations.administration.cluster_creation import (
    CreatedCluster,
    create_cluster,
    replace_lost_cluster,
)
from raftudp.operations.administration.quorum_recovery import Recovered, recover
from raftudp.server.runtime.log.telemetry import Telemetry
from raftudp.server.runtime.marker_file.marker_watch import MarkerWatch
from raftudp_shell.running.commands import status as server_status
from raftudp_shell.running.commands import why
from tests.diagnosis.situation import Situation
from tests.in_memory_cluster import CLUSTER
from tests.server.runtime.server_statuses import LEADER
from tests.shell.clusters import ADDRESSES
from tests.shell.running import context_for

FILE = Path(__file__).with_name("situations.txt")
BLOCKS = dict(re.findall(r"^(.+)\n----\n((?:.+\n)*)", FILE.read_text(), re.MULTILINE))
SHORT = {
    ",".join(f"{name}={address}" for name, address in ADDRESSES.items()): "$SERVERS",
    ",".join(ADDRESSES.values()): "$ADDRESSES",
    "--marker /marker --key-file /key": "$FILES",
    "--key-file /key --marker /marker": "$FILES",
    CLUSTER.cluster_id.hex(): "$ID",
    "\n": " ⏎ ",
}


def error_of(situation: Situation) -> str:
    """The error of a read that each server refused or did not answer."""
    unresolved = {ADDRESSES[name]: "unknown" for name in situation.having("unresolved")}
    facts = LinkFacts(resolution_problem=unresolved.get)
    roster = Roster(tuple(situation.addresses.values()), situation.places, link_facts=facts)
    roster.cluster = CLUSTER if situation.cluster_id else None
    for name, server in zip(situation.servers, roster.servers.values(), strict=True):
        if answer := situation.answer(name):
            roster.admit(
                AnswerSource(server.address, ServerId(name, b""), b"", answer.cluster), server, 0
            )
            roster.note_names(answer.membership)
            if answer.state in {"quorum-lost", "total-loss"}:
                reason = answer.state
            elif situation.leader:
                reason = "not-open"
            elif answer.cluster:
                reason = "not-leader"
            else:
                reason = "empty"
            refusal = RefusalReason[reason.upper().replace("-", "_")]
            roster.note_refusal(server, refusal, answer.leader)
    error = roster.explain(0)
    return f"[{error.reason}] {error}"


def readiness_of(situation: Situation) -> str:
    """The advice of ss-0, some seconds after its start."""
    answers = {name: situation.answer(name) for name in situation.servers}
    if (own := answers["ss-0"]) is None:
        return ""
    status = LEADER._replace(
        identity=ServerId(own.name, own.instance_id),
        is_everyone_empty=all(one and one.cluster is None for one in answers.values()),
        **{key: getattr(own, key) for key in set(own._fields) & set(LEADER._fields) - {"leader"}},
    )
    marker = MarkerWatch(situation, lambda: 0, lambda read: read())
    marker.check(Telemetry("ss-0"), None)
    now_us = 0
    heard = [(name, NEW_POD_US) for name, answer in answers.items() if answer]
    site = Site(list(situation.addresses.items()), situation.places)
    advise = OwnStateJudge(
        site, marker, lambda: now_us, lambda: heard, has_disk=own.durability == "disk"
    )
    now_us = NEW_POD_US
    return advise(own.state, status).line


def confirm(_cluster_id: bytes, _lines: Sequence[str]) -> None:
    raise ClientError("asks for confirmation")


def result_of(
    command: Callable[..., CreatedCluster | Recovered], situation: Situation, **options: object
) -> str:
    """A situation has no method that changes the marker file or data, so an attempt would fail."""
    settings = CommandSettings(timeout_s=0, key_file="/key")
    try:
        result = command(
            list(situation.addresses.items()), situation, situation, settings, **options
        )
    except ClientError as error:
        return str(error)
    return "\n".join((result.text, *result.notices))


def texts_of(situation: Situation) -> Iterator[tuple[str, str]]:
    """Each reader, and its text."""
    context = context_for(situation, situation.processes, places=situation.places)
    found = Explanation(**why.run(context).objects[0])
    yield "why", f"[{found.cause}] {found.text}" + (f"\n{found.command}" if found.command else "")
    if "lines" in situation.options:
        yield from ((f"  {server['name']}", server["text"]) for server in found.servers)
    _table, *below = server_status.run(context).text
    yield "status", "".join(below).replace(found.text, "…")
    if situation.options.keys() & {"up", "shell"}:
        return
    asked = Evidence(situation.status(), situation.places)
    evidence = run_blocking(survey, situation, asked, operator.call, reader=situation.list)
    _, own = run_blocking(explanation.investigate, lambda: evidence, lambda _seconds: None)
    assert (own.cause, own.text, own.command) == (found.cause, found.text, found.command)
    yield "readyz", readiness_of(situation).replace(found.text.replace("\n", " "), "…")
    if not situation.leader or "closed" in situation.options:
        yield "error", error_of(situation)
        if situation.places.marker == "/marker":
            text = result_of(recover, situation, survivor="ss-0", confirm=confirm)
            yield "recover", text.replace(found.text, "…")
    if "init" in situation.options:
        yield "init", result_of(create_cluster, situation).replace(found.text, "…")
        text = result_of(replace_lost_cluster, situation, lost=CLUSTER.cluster_id, confirm=confirm)
        yield "init --after-total-loss", text.replace(found.text, "…")


@pytest.mark.parametrize("line", BLOCKS)
def test_situation(line: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """All readers get the recorded texts."""
    situation = Situation(line)
    monkeypatch.setattr(explanation, "ELECTION_S", 0)
    monkeypatch.setattr(explanation, "listening", lambda _: situation.listening)
    monkeypatch.setattr(explanation, "marker_at", lambda _: situation)
    monkeypatch.setattr(explanation.KubernetesApi, "of_this_pod", lambda **_: situation)
    monkeypatch.setattr(explanation, "stuck_pods", lambda *_: situation.pods)
    monkeypatch.setattr(explanation, "without_pods", lambda *_: list(situation.having("no-pod")))
    texts = [f"{reader}: {text}" for reader, text in texts_of(situation) if text]
    for long, short in SHORT.items():
        texts = [text.replace(long, short) for text in texts]
    told = "".join(f"{text}\n" for text in texts)
    start = f"\n{line}\n----\n"
    if os.environ.get("REWRITE_SCENARIOS"):
        FILE.write_text(FILE.read_text().replace(start + BLOCKS[line], start + told))
    else:
        assert told == BLOCKS[line]
