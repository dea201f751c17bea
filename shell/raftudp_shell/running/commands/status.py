"""The command `status`."""

from __future__ import annotations

from rich.console import Group, RenderableType
from rich.table import Table
from rich.text import Text

from raftudp.client.inspection.data_use import DataUse, data_use
from raftudp.client.inspection.explanation import with_reports
from raftudp.client.inspection.json_fields import JsonObject
from raftudp.client.inspection.status_fields import milliseconds, status_fields
from raftudp.client.results import ServerReport
from raftudp.common.durations import duration_text
from raftudp.common.sentences import Names
from raftudp.diagnosis import advice, versions
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.finding import Finding
from raftudp.diagnosis.judgement import judge, side_notes
from raftudp.diagnosis.path_figures import datagram_bytes, follower_losses
from raftudp.diagnosis.reports import failure_report, send_errors_of
from raftudp.diagnosis.server_lines import hint_of
from raftudp.errors import NotDone
from raftudp.formats.wire.admin_messages import DiagnosisAnswer
from raftudp.formats.wire.client_messages import StatusAnswer
from raftudp.formats.wire.replica_states import OUTDATED
from raftudp.version import parse_reported_version
from raftudp_shell.parsing.arguments import WrongUsage
from raftudp_shell.parsing.texts import visible
from raftudp_shell.printing.command_results import (
    CommandResult,
    ExitStatus,
    FailedCommand,
    TextPart,
)
from raftudp_shell.printing.rendering import OVERVIEW_WIDTH_MINIMUM, labelled, new_table
from raftudp_shell.running.commands.status_live import show_live
from raftudp_shell.running.context import CommandContext
from raftudp_shell.running.findings import evidence_of
from raftudp_shell.running.servers import named_error

_ROLE_STYLES = {"leader": "bold green", "candidate": "yellow", "blank": "yellow"}


def run(context: CommandContext, letters: str | None = None, *, live: str = "") -> CommandResult:
    """Run `status [NAME]` or `status --live`, which shows the state of all servers or of one."""
    if live and letters is not None:
        raise WrongUsage("--live shows all servers: leave out the name")
    if live:
        return show_live(context)

    name = None if letters is None else context.servers.resolve(letters)
    evidence = evidence_of(context)
    found = judge(evidence)
    reports = [_with_known_state(report, evidence, found) for report in evidence.reports]
    holding = [report.server for report in reports if report.answer and report.answer.cluster]
    diagnoses = {server: evidence.diagnoses.get(server) for server in holding}

    wanted = [report for report in reports if name in (None, report.name)]
    if not wanted:
        raise NotDone(f"{name} was not found; 'servers' lists the known servers")
    objects = [status_fields(report, diagnoses.get(report.server)) for report in wanted]

    first = wanted[0]
    text: list[TextPart]
    if name is None:
        text = [_overview(Evidence(reports, processes=evidence.processes), found, context.width())]
        leaders = (each.server for each in reports if each.answer and each.answer.role == "leader")
        use = data_use(diagnoses.get(next(leaders, "")))  # the leader's limit counts
        # Scripts may expect nothing after the servers if nothing is wrong.
        if use is not None and (context.is_terminal or use.is_nearly_full):
            text += ["", _data_use(use)]
    elif first.answer is not None:
        text = _detail(first.server, first.answer, diagnoses.get(first.server), found)
    else:
        return CommandResult(None, objects, ExitStatus.FAILED, named_error(first))

    for backup in with_reports(context.client, evidence).backups:
        if backup.has_failed or backup.is_overdue:
            text += ["", f"{backup.text} Backups have failed or stopped: see 'why'."]
        elif context.is_terminal or name is not None:
            text += ["", backup.text]

    if found.is_urgent:
        text += ["", str(found)]
    else:
        for note in side_notes(evidence):
            text += ["", note.text]

    status = ExitStatus.failed_if(all(report.answer is None for report in wanted))
    return CommandResult(text, objects, status, reports=wanted)


def failed_fields(failed: FailedCommand) -> JsonObject:
    """Return the JSON fields for a failed `status` command."""
    return {"name": failed.argument(0)}


def _data_use(use: DataUse) -> str:
    """Return a line about the size of the data, with advice if little room is left."""
    return f"{use.text}\n{advice.NEARLY_FULL.problem}" if use.is_nearly_full else use.text


def _with_known_state(report: ServerReport, evidence: Evidence, found: Finding) -> ServerReport:
    """Return a server's report, with its state or error corrected by the cluster's diagnosis."""
    # A replica may not know that a majority has lost its data, or that it is left behind.
    if report.answer and not found.is_loss and report.name in versions.left_behind(evidence):
        return report._replace(answer=report.answer._replace(state=OUTDATED))
    if found.is_loss and evidence.gone and report.answer is not None:
        return report._replace(answer=report.answer._replace(state=found.cause))
    if found.is_loss and report.name in evidence.gone:
        text = f"{report.name} {advice.HINT_GONE}"
        return failure_report(report.server, report.name, text, report.cause)
    if report.cause == advice.UNRESOLVED.cause and evidence.is_on_kubernetes:
        if evidence.answers or report.name in evidence.pods:  # then the addresses are right
            text = advice.HINT_UNRESOLVED_POD
            return failure_report(report.server, report.name, text, report.cause)
    if (hearing := evidence.unreached.get(report.name or "")) and not send_errors_of([report]):
        text = advice.HINT_UNREACHED.format(address=report.server, others=Names(hearing))
        return failure_report(report.server, report.name, text, report.cause)
    return report


def _overview(evidence: Evidence, found: Finding, width: int) -> RenderableType:
    """Return the table of `status`, with a row for each server, followed by notes on their
    states.
    """
    leader = evidence.leader
    by_term = sorted(evidence.answers.values(), key=lambda answer: answer.term)
    lags = {(a.cluster, each.name): str(each.lag_entries) for a in by_term for each in a.followers}

    is_narrow = width < OVERVIEW_WIDTH_MINIMUM
    table = new_table("NAME", "ROLE")
    if is_narrow:
        table.add_column("STATE", overflow="fold")
    else:
        for column in ("TERM", "COMMIT", "APPLIED", "LAG"):
            table.add_column(column, justify="right", no_wrap=True)
        for column in ("LEADER", "STATE", "UP"):
            table.add_column(column, overflow="fold")

    notes: list[RenderableType] = []
    for report in evidence.reports:
        name = visible(report.name or report.server)
        answer = report.answer
        if answer is None:
            table.add_row(name, Text("no answer", style="red"))
            notes.append(Text(visible(named_error(report))))
            continue

        figures = (
            str(answer.term),
            *_commit_and_applied(answer),
            lags.get((answer.cluster, answer.name), "-") if answer.role == "follower" else "-",
            visible(answer.leader.name) or "-",
        )
        table.add_row(
            name,
            Text(answer.role, style=_ROLE_STYLES.get(answer.role, "")),
            *(() if is_narrow else figures),
            answer.state,
            *(() if is_narrow else (duration_text(answer.uptime_s),)),
        )

        hint = hint_of(answer, found, has_leader=leader is not None)
        if evidence.processes and answer.name in evidence.processes.cut_off:
            hint = advice.HINT_CUT_OFF.format(name=name)
        if member := evidence.running_twice.get(answer.name):
            hint = advice.HINT_TWICE.format(member=member, other=report.server)
        if hint is not None:
            notes.append(Text(f"{name} {hint}"))

    return Group(table, *([Text(""), *notes] if notes else []))


def _commit_and_applied(answer: StatusAnswer) -> tuple[str, str]:
    """The commit index and the applied index as text. A server that read its log from disk does not
    know them before it has heard from a leader.
    """
    if answer.commit_index == 0 and answer.last_log_index > 0:
        return "-", "-"
    return str(answer.commit_index), str(answer.last_applied)


def _detail(
    address: str, answer: StatusAnswer, diagnosis: DiagnosisAnswer | None, found: Finding
) -> list[TextPart]:
    """Return the output of `status NAME`: the details of one server, its membership and
    followers.
    """
    grid = labelled(_facts(address, answer))
    if (use := data_use(diagnosis)) is not None:
        grid.add_row("data", _data_use(use))
    if (size_bytes := datagram_bytes(diagnosis)) is not None:
        grid.add_row("datagrams", f"up to {size_bytes:,} bytes")

    parts: list[TextPart] = [grid]
    if answer.membership.members:
        parts += ["", _membership(answer)]
    if answer.followers:
        parts += ["", _followers(answer, diagnosis)]
    hint = hint_of(answer, found)
    if hint is not None:
        parts += ["", Text(f"{visible(answer.name)} {hint}")]
    return parts


def _facts(address: str, answer: StatusAnswer) -> list[tuple[str, str]]:
    cluster = answer.cluster
    leader = f"{answer.leader.name} at {answer.leader.address}" if answer.leader.name else "none"
    version, is_native = parse_reported_version(answer.version)
    commit_index, last_applied = _commit_and_applied(answer)
    return [
        ("name", answer.name),
        ("address", address),
        ("role", answer.role),
        ("state", answer.state),
        ("term", str(answer.term)),
        ("leader", leader),
        ("commit index", commit_index),
        ("last applied", last_applied),
        ("last log index", str(answer.last_log_index)),
        ("durability", answer.durability),
        ("instance", answer.instance_id.hex()),
        ("cluster", cluster.cluster_id.hex() if cluster is not None else "none"),
        ("recovery epoch", str(cluster.epoch) if cluster is not None else "none"),
        ("up", duration_text(answer.uptime_s)),
        ("version", version),
        ("native module", "active" if is_native else "not active"),
    ]


def _membership(answer: StatusAnswer) -> Table:
    table = new_table("MEMBER", "ADDRESS", "INSTANCE")
    for member in answer.membership.members:
        filled = member.instance_id.hex() if member.instance_id is not None else "none"
        table.add_row(visible(member.name), visible(member.address), filled)
    return table


def _followers(answer: StatusAnswer, diagnosis: DiagnosisAnswer | None) -> Table:
    table = new_table("FOLLOWER")
    for column in ("MATCH", "LAG", "RTT", "HEARD", "LOSS"):
        table.add_column(column, justify="right", no_wrap=True)

    losses = follower_losses(diagnosis, len(answer.followers))
    for follower, loss in zip(answer.followers, losses, strict=True):
        table.add_row(
            visible(follower.name),
            str(follower.match_index),
            str(follower.lag_entries),
            _shown_ms(follower.rtt_us),
            _shown_ms(follower.last_heard_us),
            "-" if loss is None else f"{loss:.1%}",
        )
    return table


def _shown_ms(microseconds: int | None) -> str:
    number = milliseconds(microseconds)
    return "never" if number is None else f"{number:,.1f} ms"
