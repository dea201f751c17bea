"""The commands `members` and `member`."""

from collections.abc import Container, Sequence
from dataclasses import dataclass

from rich.table import Table

from raftudp.client.calls import MEMBER_TIMEOUT_S
from raftudp.client.inspection.directory import numbers_in_order
from raftudp.client.inspection.json_fields import JsonObject
from raftudp.client.results import ServerReport
from raftudp.common.sentences import Names
from raftudp.core.consensus.vocabulary import Member
from raftudp.diagnosis.advice import START_BESIDE_UP, START_WITH_DISK, WOULD_BE_FEW
from raftudp.diagnosis.commands import (
    UNKNOWN_ADDRESS,
    UNKNOWN_MACHINE,
    CommandLine,
    kubectl_command,
    serve_command,
    start_command,
)
from raftudp.diagnosis.environment import is_started_by_up
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.figures import measurements_of
from raftudp.diagnosis.voters import SAFE_MEMBERS, tolerated_failures
from raftudp.errors import NotDone
from raftudp.formats.wire.client_messages import StatusAnswer
from raftudp.formats.wire.replica_states import DISK
from raftudp.system.kubernetes.pod_names import set_and_ordinal
from raftudp_shell.parsing.texts import visible
from raftudp_shell.printing.command_results import (
    CommandResult,
    FailedCommand,
    failed_action,
    server_action,
)
from raftudp_shell.printing.rendering import OVERVIEW_WIDTH_MINIMUM, new_table
from raftudp_shell.running.context import CommandCode, CommandContext
from raftudp_shell.running.servers import is_kubernetes, member_name, require_answers

VACANT = "not running"
LEARNER = "learner"
NO_ANSWER = "no answer"
GONE = "lost its data"
"""The state shown for a member if a server with another instance ID now answers under its name. The
new instance has its own row.
"""
RUNS_TWICE = "runs twice"
"""The state that `members` shows for a member if a second process answers under its name, while the
leader still hears from the real member.
"""


@dataclass(frozen=True, slots=True)
class MemberEntry:
    """A member of the cluster, or a learner, which does not vote."""

    name: str
    instance_id: bytes | None
    """The ID of the replica's instance, which changes when the replica starts without data. None
    for a member that has no voting instance now, and for a learner that only the leader reports.
    """
    voter: bool
    address: str | None
    state: str


def run(context: CommandContext) -> CommandResult:
    """Run `members`, which lists the members and learners."""
    reports = require_answers(context.servers.ask())
    answers = {report.answer.name: report.answer for report in reports if report.answer is not None}
    best = _best_informed(reports)
    twice = Evidence(reports).running_twice
    members = best.membership.members

    shown = [
        _of_member(one, answers.get(one.name), runs_twice=one.name in twice) for one in members
    ]
    for server, _, answer, _ in reports:
        if answer is not None and _is_learner(answer, best):
            learner = MemberEntry(
                answer.name, answer.instance_id, voter=False, address=server, state=answer.state
            )
            shown.append(learner)
    shown += _learners_of_leader(best, {member.name for member in shown})

    shown.sort(key=lambda member: numbers_in_order(member.name))
    return CommandResult(_text(shown, context.width()), list(map(_fields, shown)))


def _of_member(member: Member, answer: StatusAnswer | None, *, runs_twice: bool) -> MemberEntry:
    if runs_twice:
        state = RUNS_TWICE
    elif member.instance_id is None:
        state = VACANT
    elif answer is None:
        state = NO_ANSWER
    else:
        state = answer.state if answer.instance_id == member.instance_id else GONE
    return MemberEntry(
        member.name, member.instance_id, voter=True, address=member.address, state=state
    )


def _is_learner(answer: StatusAnswer, best: StatusAnswer) -> bool:
    """Whether the server that sent `answer` is a learner, according to the membership in `best`. A
    learner is a member that has restarted with a new instance ID, a server that is not added yet,
    or a server beyond the limit of voters.
    """
    member = best.membership.member(answer.name)
    if member is None:
        return answer.cluster == best.cluster
    return answer.instance_id != member.instance_id


def _best_informed(reports: tuple[ServerReport, ...]) -> StatusAnswer:
    if best := Evidence(reports).best_informed:
        return best
    raise NotDone(
        "the servers that answer are empty, so none knows the members; 'status' shows more"
    )


def _learners_of_leader(leader: StatusAnswer, shown: Container[str]) -> list[MemberEntry]:
    """Return entries for the leader's followers that are not in `shown`. They are learners that the
    shell can't ask, because it has no address for them.
    """
    return [
        MemberEntry(follower.name, None, voter=False, address=None, state=LEARNER)
        for follower in leader.followers
        if follower.name not in shown
    ]


def remove(context: CommandContext, name: str, *, yes: bool = False) -> CommandResult:
    """Run `member remove NAME [--yes]`, which removes a server from the cluster. NAME can't be
    abbreviated, because the shell may not know the server.
    """
    reports = require_answers(context.servers.ask())
    name = member_name(name, reports)
    best = _best_informed(reports)

    left = [member.name for member in best.membership.members if member.name != name]
    is_member = len(left) < len(best.membership.members)
    if is_member and 0 < len(left) < SAFE_MEMBERS:
        warning = str(WOULD_BE_FEW.found(servers=left, name=name, count=len(left)))
        if not yes and not best.leader.name:
            raise NotDone(
                f"{name} can't be removed now, because there is no leader; 'why' shows the reason"
            )
        context.confirm(warning, f"member remove {name}", is_given=yes)

    context.client.remove_member(name, **_timeout(context))
    text = f"{name} is removed, and can't join again before 'member add {name}'"
    if is_member:
        text += f". {_tolerated(len(left))}"
        silent = Names(other for other in Evidence(reports).silent if other in left)
        if silent:
            text += f". {silent} {silent:does|do} not answer, which already counts against that"
    return server_action("member remove", name, text)


def _timeout(context: CommandContext) -> dict[str, float]:
    """Return the `timeout` keyword argument for a membership change: the shell's timeout if it
    exceeds `MEMBER_TIMEOUT_S`, and otherwise nothing. A shorter timeout could expire before the
    leader refuses the change, and leave the outcome unknown.
    """
    return {"timeout": context.timeout_s} if context.timeout_s > MEMBER_TIMEOUT_S else {}


def _tolerated(voters: int) -> str:
    """A sentence that says how many members are left, and how many failures they tolerate."""
    failures = tolerated_failures(voters)
    counted = "1 failure" if failures == 1 else f"{failures or 'no'} failures"
    left = "member is left, which tolerates" if voters == 1 else "members are left, which tolerate"
    return f"{voters} {left} {counted}"


def add(context: CommandContext, name: str) -> CommandResult:
    """Run `member add NAME`, which lets a removed server join again. NAME can't be abbreviated."""
    reports = require_answers(context.servers.ask())
    name = member_name(name, reports)
    best = _best_informed(reports)
    running = {report.answer.name for report in reports if report.answer is not None}
    runs = name in running
    start = "" if runs else _start_advice(context, best, name, running)

    try:
        context.client.add_member(name, **_timeout(context))
    except NotDone as error:
        if best.membership.member(name) is None and name not in best.membership.dismissed:
            raise NotDone(
                f"{name} was never removed, and joins by itself when it runs{start}"
            ) from error
        raise

    when = "" if runs else " when it runs"
    text = f"{name} may join again, and does so by itself{when}; 'members' shows it then"
    return server_action("member add", name, text + start)


def _start_advice(context: CommandContext, best: StatusAnswer, name: str, running: set[str]) -> str:
    """Return advice on how to start the stopped server `name`, to append to a message."""
    known = context.servers.known()
    if context.processes is None and name in known:
        if is_started_by_up(context.places, known.values()):
            return f". {START_BESIDE_UP.found(servers=[name], line=start_command([name]))}"

    is_own_process = context.processes is not None and name in known
    any_address = next(iter(known.values()), "")
    if not is_own_process and is_kubernetes(any_address):
        members = {member.name for member in best.membership.members}
        followers = {follower.name for follower in best.followers}
        return _pod_advice(context.places.namespace, name, running | members | followers)

    command = start_command([name]) if is_own_process else _serve_command(context, best, name)
    has_directory = best.durability == DISK and command.runs_raftudp
    if has_directory and best.membership.member(name) is not None:
        return f". {START_WITH_DISK.found(servers=[name])}"

    meanings = {UNKNOWN_ADDRESS: "its address", UNKNOWN_MACHINE: "the others' state machine"}
    unknown = [f"{meanings[word]} in place of {word}" for word in meanings if word in command.note]
    details = f", with {' and '.join(unknown)}" if unknown else ""
    if has_directory:
        details += ", and with a --data-directory of its own like the other servers"
    return f". To start it{details}:\n{command}"


def _pod_advice(namespace: str | None, name: str, servers: set[str]) -> str:
    """Return advice on the pod of the stopped server `name`, to append to a message.

    Scaling is advised only if none of `servers` has a higher ordinal, because it would delete
    their pods.
    """
    if pod := set_and_ordinal(name):
        stateful_set, ordinal = pod
        pods = filter(None, map(set_and_ordinal, servers))
        ordinals = [number for other_set, number in pods if other_set == stateful_set]
        if ordinals and ordinal >= max(ordinals):
            words = ("statefulset", stateful_set, f"--replicas={ordinal + 1}")
            return f". To start it:\n{kubectl_command(namespace, 'scale', *words)}"
    command = kubectl_command(namespace, "get", "pods", "-o", "wide")
    return f". To see whether its pod exists and runs:\n{command}"


def _serve_command(context: CommandContext, best: StatusAnswer, name: str) -> CommandLine:
    """Build the `raftudp serve` command that starts the server `name` in this cluster."""
    known = context.servers.known()
    members = {member.name: member.address for member in best.membership.members}
    if name in known:
        members[name] = known[name]

    informed = [address for server, address in known.items() if server == best.name]
    diagnoses = context.client.ask_diagnosis(informed)
    has_machine = any(measurements_of(told).has_machine for told in diagnoses.values())
    return serve_command(list(members.items()), name, context.places, has_machine=has_machine)


def _text(members: Sequence[MemberEntry], width: int) -> Table:
    """Return the table of members. Columns that don't fit in `width` are omitted, because an
    address or instance ID that is wrapped over several lines can't be copied.
    """
    rows: list[tuple[str, ...]] = [("NAME", "INSTANCE", "VOTER", "ADDRESS", "STATE")]
    for member in members:
        voter = "yes" if member.voter else "no"
        address = visible(member.address or "-")
        state = visible(member.state)
        rows.append((visible(member.name), _instance_id(member), voter, address, state))

    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    gaps_width = 2 * (len(widths) - 1)
    if width < OVERVIEW_WIDTH_MINIMUM:
        rows = [(name, voter, state) for name, _, voter, _, state in rows]
    elif sum(widths) + gaps_width > width:
        rows = [(name, voter, address, state) for name, _, voter, address, state in rows]

    titles, *member_rows = rows
    table = new_table(*titles)
    for row in member_rows:
        table.add_row(*row)
    return table


def _instance_id(member: MemberEntry) -> str:
    if member.instance_id is None:
        return "none" if member.voter else "-"
    return member.instance_id.hex()


def _fields(member: MemberEntry) -> JsonObject:
    return {
        "name": member.name,
        "incarnation": None if member.instance_id is None else member.instance_id.hex(),
        "voter": member.voter,
        "address": member.address,
    }


def _failed_members(_failed: FailedCommand) -> JsonObject:
    return dict.fromkeys(("name", "incarnation", "voter", "address"))


MEMBERS = CommandCode(run, _failed_members)
ADD = CommandCode(add, failed_action)
REMOVE = CommandCode(remove, failed_action)
