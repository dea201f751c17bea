"""Runs scripts: sequences of events in a small text language.

See raftudp/simulation/schedules/README.md#commands.
"""

from collections.abc import Callable, Iterator, Sequence
from itertools import groupby
from pathlib import Path
from typing import Final, NamedTuple

from raftudp.core.congestion.runs import cut_runs
from raftudp.core.consensus import inputs, messages
from raftudp.core.consensus.messages import AddressedMessage
from raftudp.core.consensus.recovered import RecoveredState
from raftudp.core.consensus.trace import Action
from raftudp.core.consensus.vocabulary import EntryKind, Role
from raftudp.core.store.commands import Command, OpenSession, Put
from raftudp.feature_level import SERVING_LEVEL
from raftudp.formats.encoding.records import encode_command
from raftudp.simulation.checks.violations import Stuck, Violation
from raftudp.simulation.clients.clients import enlarged
from raftudp.simulation.faults.late_upgrade import append_in_parts
from raftudp.simulation.schedules import transcript
from raftudp.simulation.schedules.scripted_cluster import (
    CLUSTER,
    Election,
    Machine,
    MessageType,
    ScriptedCluster,
)

SCRIPTS: Final = Path(__file__).with_name("scripts")
SEPARATOR: Final = "\n----\n"
REPETITIONS_MAXIMUM: Final = 200
LARGE_COMMAND_BYTES: Final = 768
"""The default size of the log command that the script command `propose-large` proposes. One such
entry fits into the smallest datagram, but not two.
"""

_CLUSTER_COMMANDS: Final[dict[str, Callable[..., object]]] = {
    "advance": lambda cluster, duration_ms: cluster.advance(int(duration_ms)),
    "campaign": ScriptedCluster.campaign,
    "compact": ScriptedCluster.compact,
    "compare-stores": ScriptedCluster.compare_stores,
    "crash": lambda cluster, name, *and_messages: cluster.crash(name, bool(and_messages)),
    "create": lambda cluster, *names: cluster.create_cluster(names),
    "cut-off": ScriptedCluster.cut_off,
    "deliver": lambda cluster, *which: cluster.deliver(*selection(*which)),
    "duplicate": lambda cluster, *which: cluster.deliver(*selection(*which), keep=True),
    "election": ScriptedCluster.election,
    "expire": ScriptedCluster.expire,
    "heal": ScriptedCluster.heal,
    "in-flight": lambda cluster: map(transcript.render_addressed, cluster.in_flight),
    "leave": lambda cluster, name: cluster.step(name, inputs.LeaveRequested()),
    "logs": transcript.render_logs,
    "lose-after": lambda cluster, name, index: cluster.lose_after(name, int(index)),
    "members": transcript.render_members,
    "near-timeout": ScriptedCluster.approach_timeout,
    "open": lambda cluster, name: cluster.step(name, inputs.OpenRequested("open")),
    "path": lambda cluster, sender, receiver, *sizes: cluster.resize(
        sender, receiver, *map(int, sizes)
    ),
    "pre-vote": ScriptedCluster.ask,
    "read": lambda cluster, name, *tokens: cluster.step(name, *map(inputs.ReadRequested, tokens)),
    "recover": ScriptedCluster.recover,
    "roles": transcript.render_roles,
    "settle": ScriptedCluster.settle,
    "start": lambda cluster, name: cluster.start(name),
    "start-second": lambda cluster, name: cluster.start(name, beside=True),
    "stop": lambda cluster, name: cluster.step(name, inputs.StopRequested()),
    "tick": ScriptedCluster.tick,
    "time-out": ScriptedCluster.time_out,
    "written": ScriptedCluster.persist,
}
"""The script commands that need only one call, by name. Each function takes the cluster and the
command's arguments. Every other command is a method `Script._do_...`.
"""

_FACTS: Final[dict[str, Callable[[Machine], object]]] = {
    "asked-for-votes": lambda server: any(
        event.action is Action.PRE_CAMPAIGN for event in server.trace
    ),
    "commit": lambda server: server.state.commit_index,
    "damaged-snapshots": lambda server: server.damaged_snapshots,
    "holds": lambda server: [
        entry.data.decode().partition(" ")[0]
        for entry in server.log
        if entry.kind is EntryKind.COMMAND and isinstance(entry.data, bytes)
    ],
    "instance": lambda server: transcript.render_identity(server.identity),
    "leads": lambda server: server.state.role is Role.LEADER,
    "may-stop": lambda server: server.state.shutdown.may_stop,
    "member": lambda server: server.state.is_member,
    "members": lambda server: transcript.render_membership(server.state.membership).split(),
    "reads": lambda server: [
        read.read_index if read.refusal is None else "refused" for read in server.reads.values()
    ],
    "refusals": lambda server: [
        each.refusal.name for each in server.proposals.values() if each.refusal is not None
    ],
    "receives-snapshot": lambda server: server.state.snapshots.incoming is not None,
    "role": lambda server: server.state.role.name,
    "round": lambda server: server.state.replication.round,
    "term": lambda server: server.state.current_term,
    "terms": lambda server: [entry.term for entry in server.log],
}
"""The facts that `expect` and `until` can test, by name. Each function reads one from a server."""


def read_script(name: str) -> str:
    """The text of a script in `scripts/`."""
    return (SCRIPTS / f"{name}.txt").read_text("utf-8")


class Selection(NamedTuple):
    """The messages that a script's command selects. See `ScriptedCluster.find_messages`."""

    sender: str | None = None
    receiver: str | None = None
    kind: MessageType = object


def selection(*words: str) -> Selection:
    """Parse a script's optional words that select messages, such as `a->b AppendEntries`."""
    selected = Selection()
    for word in words:
        if "->" in word:
            sender, receiver = word.replace("*", "").split("->")
            selected = selected._replace(sender=sender or None, receiver=receiver or None)
        else:
            kind = Election if word == "votes" else getattr(messages, word)
            selected = selected._replace(kind=kind)
    return selected


class Script:
    """Runs the commands of a script on a `ScriptedCluster`. `settings` configure the cluster's
    servers.
    """

    def __init__(self, seed: int = 1, **settings: int) -> None:
        self.cluster = self.new_cluster((), seed)
        self._seed = seed
        self._settings = settings
        self._held: dict[str, list[AddressedMessage]] = {}
        self._disks: dict[str, RecoveredState] = {}
        self._session = self._puts = 0

    def new_cluster(self, names: Sequence[str], seed: int, **settings: int) -> ScriptedCluster:
        """Start empty servers. Scenes use a cluster that records its steps."""
        return ScriptedCluster(names, seed, **settings)

    def run(self, text: str) -> str:
        """Run a script. Returns its text with the output of this run below each block."""
        blocks = []
        for block in text.strip().split("\n\n"):
            source = block.partition(SEPARATOR)[0]
            output = self._run_block(source.splitlines())
            if output:
                blocks.append(source + SEPARATOR + "\n".join(output))
            else:
                blocks.append(source)
        return "\n\n".join(blocks) + "\n"

    def explain(self, text: str) -> None:
        """Do nothing here. Scenes override this method to show the explanation that starts a
        block.
        """

    def _run_block(self, lines: list[str]) -> list[str]:
        """Run a block, and return its output. `>` begins an explanation, and `#` a comment."""
        explanation = [line.removeprefix("> ") for line in lines if line.startswith("> ")]
        if note := " ".join(explanation):
            self.explain(note)

        output: list[str] = []
        for line in lines:
            if line[0] not in "#>":
                output += self._run_line(line)
        return output

    def _run_line(self, line: str) -> Iterator[str]:
        head, _, body = line.partition(": ")
        verb, *words = head.split()
        if verb in ("repeat", "until"):
            yield from self._run_loop(head, body)
            return

        for seen, repeated in groupby(self.command(verb, *words)):
            times = len(list(repeated))
            if times == 1:
                yield seen
            else:
                yield f"{seen} ({times} times)"

    def _run_loop(self, head: str, body: str) -> Iterator[str]:
        verb, *words = head.split()
        for count in range(REPETITIONS_MAXIMUM):
            if verb == "repeat" and count == int(words[0]):
                return
            if verb == "until" and self._difference(*words) is None:
                return
            for command in body.split(";"):
                yield from self._run_line(command)
        raise Violation("script", f"`{head}` does not end")

    def command(self, verb: str, *words: str) -> list[str]:
        """Run one command, and return its output."""
        history = self.cluster.history  # `cluster` replaces it, and so has no output
        before = len(history)
        if verb in _CLUSTER_COMMANDS:
            result = _CLUSTER_COMMANDS[verb](self.cluster, *words)
        else:
            method = getattr(self, f"_do_{verb.replace('-', '_')}")
            result = method(*words)

        lines = list(result) if isinstance(result, Iterator) else []
        for name, outputs in history[before:]:
            if outputs.misaddressed and verb not in ("advance", "pre-vote"):
                lines.append(f"{name} ignores a message to another instance")
            lines += transcript.render_step(name, outputs)
            if verb not in ("advance", "pre-vote", "settle", "elect"):
                sent = cut_runs(outputs.messages)
                lines += [f"  {transcript.render_addressed(each)}" for each in sent]
        return lines

    def _difference(self, names: str, *facts: str) -> str | None:
        """Describe the first `fact=value` expectation that fails for one of the comma-separated
        servers in `names`. Returns None if all hold.
        """
        for name in names.split(","):
            for fact, expected in (word.split("=", 1) for word in facts):
                value = _FACTS[fact](self.cluster.machines[name])
                if isinstance(value, bool):
                    value = "yes" if value else "no"
                elif isinstance(value, list):
                    value = ",".join(map(str, value)) or "none"

                if str(value) != expected:
                    return f"{name} has {fact}={value}, but must have {fact}={expected}"
        return None

    def _do_expect(self, *words: str) -> None:
        condition, _, check = " ".join(words).partition(" else ")
        problem = self._difference(*condition.split())
        if not problem:
            return

        if check == "stuck":
            raise Stuck(problem)
        raise Violation(check or "script", problem)

    # ---- servers

    def _do_servers(self, *names: str) -> None:
        self.cluster = self.new_cluster(names, self._seed, **self._settings)

    def _do_cluster(self, *words: str) -> None:
        names = []
        settings = dict(self._settings)
        for word in words:
            if "=" in word:
                setting, value = word.split("=")
                settings[setting] = int(value)
            else:
                names.append(word)

        self.cluster = self.new_cluster(names, self._seed, **settings)
        self.cluster.create_and_open()

    def _do_create_second(self, *names: str) -> None:
        sender, receiver = (self.cluster.machines[name].identity for name in names)
        other = CLUSTER._replace(cluster_id=b"another cluster.")
        message = messages.FirstMembership(self.cluster.membership([receiver.name]))
        self.cluster.deliver_messages([AddressedMessage(sender, receiver, other, message)])

    def _do_wipe(self, name: str) -> None:
        self.cluster.forget(name)
        self.cluster.step(name)

    def _do_copy_disk(self, name: str) -> None:
        self._disks[name] = self.cluster.disk(name)

    def _do_restart(self, name: str) -> None:
        self.cluster.restart(name, self._disks.pop(name, self.cluster.disk(name)))

    def _do_write_slowly(self, name: str) -> None:
        self.cluster.machines[name].write_slowly()

    def _do_pause(self, name: str, duration_ms: str) -> None:
        self.cluster.machines[name].shift_clock(-int(duration_ms) * 1_000)

    def _do_wait(self, name: str, duration_ms: str) -> None:
        self.cluster.machines[name].shift_clock(int(duration_ms) * 1_000)
        self.cluster.step(name)

    def _do_elect(self, name: str) -> None:
        self.cluster.win(name)
        self.cluster.keep_messages_of_term(self.cluster.status(name).term)

    # ---- messages

    def _do_exchange(self, *which: str) -> None:
        sender, receiver, kind = selection(*which)
        self.cluster.deliver(sender, receiver, kind)
        self.cluster.deliver(receiver, sender, kind)

    def _do_deliver_first(self, *which: str) -> None:
        first = self.cluster.take_first(*selection(*which))
        self.cluster.deliver_messages([first])

    def _do_duplicate_first(self, *which: str) -> None:
        selected = self.cluster.find_messages(*selection(*which))
        self.cluster.deliver_messages(selected[:1])

    def _do_drop_first(self, *which: str) -> Iterator[str]:
        first = self.cluster.take_first(*selection(*which))
        yield f"lost: {transcript.render_addressed(first)}"

    def _do_drop(self, *which: str) -> Iterator[str]:
        for sent in self.cluster.take(*selection(*which)):
            yield f"lost: {transcript.render_addressed(sent)}"

    def _do_hold(self, label: str, *which: str) -> Iterator[str]:
        self._held[label] = self.cluster.take(*selection(*which))
        return (f"held: {transcript.render_addressed(sent)}" for sent in self._held[label])

    def _do_release(self, label: str, count: str | None = None) -> None:
        held = self._held[label]
        if not held:
            raise Violation("script", f"no message is held as `{label}`")
        end = len(held) if count is None else int(count)
        self.cluster.deliver_despite_cuts(held[:end])
        del held[:end]

    # ---- requests

    def _do_propose(self, name: str, *texts: str) -> None:
        pairs = [text.partition("*") for text in texts]
        commands = [text * int(times or 1) for text, _, times in pairs]
        self.cluster.propose(name, *commands)

    def _do_propose_large(self, name: str, text: str, size_bytes: str | None = None) -> None:
        if size_bytes is not None:
            self.cluster.propose(name, enlarged(text.encode(), int(size_bytes)))
        else:
            self.cluster.propose(name, text.ljust(LARGE_COMMAND_BYTES))

    def _do_open_session(self, name: str) -> None:
        self._session = len(self.cluster.machines[name].log) + 1
        client_id = self._session.to_bytes(16)
        command = Command(
            client_id, opened_at=0, sequence=0, first_incomplete=0, operation=OpenSession()
        )
        self.cluster.propose(name, encode_command(command))

    def _do_put(self, name: str, key: str, value_bytes: str) -> None:
        self._puts += 1
        put = Put(key.encode(), bytes(int(value_bytes)))
        client_id = self._session.to_bytes(16)
        command = Command(client_id, self._session, self._puts, first_incomplete=1, operation=put)
        state = self.cluster.machines[name].state
        if state.log.level < SERVING_LEVEL and int(value_bytes) > LARGE_COMMAND_BYTES:
            append_in_parts(state, command)
            self.cluster.step(name)
        else:
            self.cluster.propose(name, encode_command(command))

    def _do_remove(self, name: str, *others: str) -> None:
        for other in others:
            self.cluster.step(name, inputs.MemberRemovalRequested(f"remove {other}", other))

    def _do_allow(self, name: str, *others: str) -> None:
        for other in others:
            self.cluster.step(name, inputs.MemberAdditionRequested(f"allow {other}", other))

    def _do_transfer(self, name: str, target: str | None = None) -> None:
        self.cluster.step(name, inputs.TransferRequested("transfer", target))
