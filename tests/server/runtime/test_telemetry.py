"""The log lines of a replica: their content and their number."""

import json
import logging
import os
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from raftudp.core.consensus.outputs import FollowerStatus, ServerStatus
from raftudp.core.consensus.trace import HANDOVER, Action, TraceEvent
from raftudp.core.consensus.vocabulary import Member, Membership, Role, ServerId
from raftudp.diagnosis.measurements import RECENT_US, RecentEvents
from raftudp.errors import DatagramRefusal
from raftudp.server.replica.received import Origin, RequestReport
from raftudp.server.runtime.log.log_messages import message_of
from raftudp.server.runtime.log.loggers import LogOutput, configure_logging, line_writer, new_logger
from raftudp.server.runtime.log.silent_members import SILENT_US
from raftudp.server.runtime.log.telemetry import LINES_PER_SECOND, Telemetry, request_id
from raftudp.server.runtime.setting import LogFormat
from raftudp.server.runtime.status import health
from raftudp.system.network.batch_path import BatchFault
from raftudp.system.network.paths import PathChange
from tests.in_memory_cluster import InMemoryCluster

OTHER = ServerId("ss-1", b"\xab" * 16)
ORIGIN = Origin(("10.0.0.9", 1), b"\x01" * 16)
STATUS = InMemoryCluster(1).nodes["ss-0"].replica.latest_status
"""The status of a replica that has just started."""
WRITE = RequestReport(
    kind="write",
    origin=ORIGIN,
    request=7,
    outcome="pending_lost",
    client_id=b"\x02" * 16,
    duration_us=150_000,
)


@pytest.fixture
def telemetry() -> Telemetry:
    telemetry = Telemetry("ss-0")
    with capture_logs():
        telemetry.handle_instance(ServerId("ss-0", b"\xcd" * 16), 0)
    return telemetry


def test_a_transition_is_logged(telemetry: Telemetry) -> None:
    """It has the event, the term, the index and the other server."""
    with capture_logs() as lines:
        telemetry.handle_trace(TraceEvent(Action.FOLLOW, 3, 9, OTHER), 0)
    assert lines == [
        {
            "event": "follow",
            "log_level": "info",
            "server": "ss-0",
            "incarnation": "cdcdcdcd",
            "message": "ss-0 follows ss-1, the leader of term 3.",
            "term": 3,
            "index": 9,
            "other": "ss-1",
            "other_incarnation": "abababab",
        }
    ]
    assert telemetry.leader_changes == 1


@pytest.mark.parametrize(("is_leaving", "level"), [(False, "warning"), (True, "info")])
def test_the_end_of_a_replica_that_leaves_is_no_warning(
    telemetry: Telemetry, is_leaving: bool, level: str
) -> None:
    """It is removed because it asked for that."""
    telemetry.handle_stop("ready", "a test", leaves=is_leaving)
    with capture_logs() as lines:
        telemetry.handle_trace(TraceEvent(Action.OVER, 3, 9, None), 0)
    assert [line["log_level"] for line in lines] == [level]


def test_pauses_count_from_the_election_timeout_on(telemetry: Telemetry) -> None:
    with capture_logs() as lines:
        for now_us, pause_us in enumerate((800_000, 300_000, 299_999)):
            telemetry.handle_pause(pause_us, now_us)
    assert [line["duration_ms"] for line in lines] == [800, 300]
    assert lines[0]["message"] == "ss-0 stood still for 800 ms. The election timeout is 300 ms."
    events = telemetry.recent_trouble.events
    assert events(10) == RecentEvents(pauses=2, longest_pause_us=800_000, pause_ago_us=9)
    assert events(RECENT_US).longest_pause_us == 300_000
    assert events(RECENT_US + 1) == RecentEvents()


def test_only_unplanned_changes_of_the_leader_count_as_elections(telemetry: Telemetry) -> None:
    events = [
        TraceEvent(Action.FOLLOW, 2, 9, OTHER),
        TraceEvent(Action.FOLLOW, 2, 9, OTHER),
        TraceEvent(Action.BECOME_LEADER, 3, 9, None),
        TraceEvent(Action.GRANT_VOTE, 4, 9, OTHER, HANDOVER),
        TraceEvent(Action.FOLLOW, 4, 9, OTHER),
        TraceEvent(Action.OVER, 4, 9, None),
        TraceEvent(Action.FOLLOW, 5, 9, OTHER),
    ]
    with capture_logs():
        for now_us, event in enumerate(events):
            telemetry.handle_trace(event, now_us)
    assert telemetry.recent_trouble.events(10) == RecentEvents(elections=1, election_ago_us=8)
    assert telemetry.recent_trouble.events(RECENT_US + 2) == RecentEvents()


def test_a_search_for_a_leader_is_logged_once(telemetry: Telemetry) -> None:
    """It repeats twice a second while there is no quorum, and would hide everything else."""
    actions = (Action.PRE_CAMPAIGN, Action.PRE_CAMPAIGN, Action.FOLLOW, Action.PRE_CAMPAIGN)
    with capture_logs() as lines:
        for action in actions:
            telemetry.handle_trace(TraceEvent(action, 3, 9, None), 0)
    told = [line["event"] for line in lines if line["log_level"] == "info"]
    assert told == ["pre_campaign", "follow", "pre_campaign"]


def test_a_stop_of_the_last_copy_is_logged_repeatedly(telemetry: Telemetry) -> None:
    """Once a minute, because an administrator must recover the cluster from it."""
    with capture_logs() as lines:
        for second in range(130):
            telemetry.handle_last_copy("recover", second * 1_000_000)
    assert [line["log_level"] for line in lines] == ["error"] * 3


def test_a_state_is_logged_when_it_changes(telemetry: Telemetry) -> None:
    """The line has the advice.

    That an administrator removed the server is a new line, although the state is the same.
    """
    with capture_logs() as lines:
        for _ in range(2):
            telemetry.handle_state("returning", "wait", is_removed=False)
        for _ in range(2):
            telemetry.handle_state("returning", "member add", is_removed=True)
        telemetry.handle_state("quorum-lost", "recover", is_removed=False)
    assert [line["log_level"] for line in lines] == ["info", "warning", "error"]
    assert [line["state"] for line in lines] == ["returning", "returning", "quorum-lost"]
    assert "removed" not in lines[0]
    assert lines[1]["removed"] is True
    assert [line["what_to_do"] for line in lines] == ["wait", "member add", "recover"]


def test_a_missing_leader_is_a_warning_after_the_time_of_an_election(telemetry: Telemetry) -> None:
    """The cluster is down then. At first it is only an election."""
    with capture_logs() as lines:
        telemetry.handle_state("ready", "", is_removed=False)
        telemetry.handle_state("no-quorum", "an election takes a second", is_removed=False)
        telemetry.handle_state("no-quorum", "start the others", is_removed=False)
    assert [line["log_level"] for line in lines] == ["info", "info", "warning"]


def test_a_request_has_its_outcome(telemetry: Telemetry) -> None:
    """Whether it was executed, refused, or perhaps executed."""
    with capture_logs() as lines:
        for outcome in ("done", "overloaded", "pending_lost"):
            telemetry.handle_request(WRITE._replace(outcome=outcome), 0)
    slow, refused, unknown = [line["message"] for line in lines]
    assert slow == "A client's write request was slow: it took 150 ms."
    assert refused == "A client's write request was refused after 150 ms: overloaded."
    assert "It may or may not be executed." in unknown


@pytest.mark.parametrize(
    ("actions", "outcome", "level"),
    [
        ([], "not_leader", "debug"),
        ([], "other_process", "debug"),
        ([], "not_ready", "debug"),
        ([], "version_unknown", "warning"),
        ([Action.TRANSFER], "transferring", "debug"),
        ([Action.TRANSFER], "overloaded", "warning"),
        ([Action.TRANSFER, Action.STEP_DOWN], "pending_lost", "debug"),
        ([Action.TRANSFER, Action.TRANSFER_ENDED, Action.STEP_DOWN], "pending_lost", "warning"),
        ([Action.TRANSFER, Action.BECOME_LEADER, Action.STEP_DOWN], "pending_lost", "warning"),
    ],
)
def test_refusals_of_planned_work_are_no_warning(
    telemetry: Telemetry, actions: list[Action], outcome: str, level: str
) -> None:
    """Nor do they use up the limit for warnings."""
    with capture_logs() as lines:
        for action in actions:
            telemetry.handle_trace(TraceEvent(action, 3, 9, OTHER), 0)
        if level == "warning":
            for _ in range(LINES_PER_SECOND):
                telemetry.handle_request(WRITE._replace(outcome="transferring"), 0)
        telemetry.handle_request(WRITE._replace(outcome=outcome), 0)
    assert (lines[-1]["outcome"], lines[-1]["log_level"]) == (outcome, level)


def test_a_removal_that_a_replica_finds_at_its_start_is_a_warning(telemetry: Telemetry) -> None:
    """The administrator who starts it expects a member."""
    with capture_logs() as lines:
        telemetry.handle_trace(TraceEvent(Action.OVER, 3, 9, None, "it is no longer a member"), 0)
        telemetry.handle_state("returning", "member add", is_removed=True)
    assert [line["log_level"] for line in lines] == ["warning", "warning"]
    assert lines[1]["message"] == "ss-0 was removed from the cluster."


def test_a_membership_is_logged(telemetry: Telemetry) -> None:
    """It has the members and their instances."""
    membership = Membership((Member("ss-1", "h:1", OTHER.instance_id), Member("ss-2", "h:2", None)))
    status = STATUS._replace(membership=membership)
    with capture_logs() as lines:
        telemetry.handle_membership(status, 0)
        telemetry.handle_membership(status, 0)
    (line,) = lines
    assert line["slots"] == {"ss-1": "abababab", "ss-2": None}
    assert line["log_level"] == "info"


def test_old_memberships_have_the_level_debug(telemetry: Telemetry) -> None:
    """However many memberships a replica reads while it catches up, only the current one is
    logged.
    """
    status = STATUS
    with capture_logs() as lines:
        for index in range(1, 3 * LINES_PER_SECOND):
            membership = Membership((Member("ss-1", f"h:{index}", OTHER.instance_id),))
            status = STATUS._replace(membership=membership, is_caught_up=False)
            telemetry.handle_membership(status, 0)
            telemetry.handle_trace(TraceEvent(Action.MEMBERSHIP, 3, index, None, "past"), 0)
        assert {line["log_level"] for line in lines} <= {"debug"}
        telemetry.handle_membership(status._replace(is_caught_up=True), 0)
        telemetry.handle_trace(TraceEvent(Action.MEMBERSHIP, 3, 99), 0)
    assert [line["log_level"] for line in lines[-2:]] == ["info", "info"]
    assert [line["event"] for line in lines[-2:]] == ["membership_in_force", "membership"]


def test_a_clients_request_has_the_id_of_the_client(
    telemetry: Telemetry,
) -> None:
    """It is the same as in the client's error."""
    with capture_logs() as lines:
        telemetry.handle_request(WRITE, 0)
    assert lines[0]["request_id"] == request_id(WRITE) == "02020202-7"
    assert (lines[0]["outcome"], lines[0]["duration_ms"]) == ("pending_lost", 150.0)
    read = WRITE._replace(kind="read", client_id=b"")
    assert request_id(read) == "01010101-r7"


def test_the_number_of_lines_is_limited(telemetry: Telemetry) -> None:
    """For each event and second. The first line of the next second says how many were left out."""
    with capture_logs() as lines:
        for _ in range(LINES_PER_SECOND + 5):
            telemetry.handle_request(WRITE, 0)
        telemetry.handle_refusals({DatagramRefusal.UNAUTHENTICATED: 3}, 0)
        telemetry.handle_request(WRITE, 1_000_000)
    assert len(lines) == LINES_PER_SECOND + 2
    assert lines[-2]["refused"] == {"unauthenticated": 3}
    assert lines[-1]["suppressed_before"] == 5


def test_lines_are_json_and_written_at_once(capfd: pytest.CaptureFixture[str]) -> None:
    """One object on each line of standard output, with time and level.

    Lines below the level are left out. A person can read only the beginnings: time and event.
    """
    configure_logging(LogFormat.JSON, "info")
    telemetry = Telemetry("ss-0")
    telemetry.log_event(logging.INFO, "started", durability="memory")
    telemetry.log_event(logging.DEBUG, "unheard")
    (line,) = capfd.readouterr().out.splitlines()
    said = json.loads(line)
    assert (said["event"], said["level"], said["durability"]) == ("started", "info", "memory")
    assert said["timestamp"].endswith("Z")
    assert list(said) == ["timestamp", "event", "level", "server", "durability"]


def test_at_a_terminal_a_line_begins_with_the_message(capfd: pytest.CaptureFixture[str]) -> None:
    """Then comes what to do, if there is something. A file gets no colours."""
    configure_logging(LogFormat.CONSOLE, "info")
    telemetry = Telemetry("ss-0")
    telemetry.log_event(
        logging.WARNING, "state", message="No leader.", what_to_do="start ss-1", state="x"
    )
    telemetry.log_event(logging.INFO, "state", message="Ready.", what_to_do="")
    first, second = capfd.readouterr().out.splitlines()
    assert "No leader. What to do: start ss-1 name=state server=ss-0 state=x" in first
    assert second.endswith("Ready. name=state server=ss-0")
    assert "\x1b" not in first


def test_a_closed_output_is_ignored(tmp_path: Path) -> None:
    """The process that read the log may have ended."""
    reader, writer = os.pipe()
    os.close(reader)
    try:
        output = line_writer(LogFormat.JSON, writer)
        LogOutput(output).write("a line\n")
    finally:
        os.close(writer)
    assert output.lost_lines == 1


def test_the_size_of_datagrams_on_a_path_is_logged(telemetry: Telemetry) -> None:
    """The line names the other server. A path that needs IP fragments is a warning."""
    with capture_logs() as lines:
        telemetry.handle_path(PathChange("ss-2", 1_372))
        telemetry.handle_path(PathChange("ss-2", 900))
    assert [(line["event"], line["log_level"], line["datagram_bytes"]) for line in lines] == [
        ("path_measured", "info", 1_372),
        ("path_too_narrow", "warning", 900),
    ]
    assert [line["server"] for line in lines] == ["ss-0"] * 2
    assert [line["peer"] for line in lines] == ["ss-2", "ss-2"]
    assert "raise the MTU" in lines[1]["what_to_do"]


def test_lost_batches_are_a_warning_once_a_minute(telemetry: Telemetry) -> None:
    """Refused batches lose nothing, so they are routine."""
    with capture_logs() as lines:
        telemetry.handle_batch_fault(BatchFault("10.0.0.1", "Input/output error"), 0)
        telemetry.handle_batch_fault(BatchFault("10.0.0.2", None), 0)
        telemetry.handle_batch_fault(BatchFault("10.0.0.3", None), 59_000_000)
        telemetry.handle_batch_fault(BatchFault("10.0.0.4", None), 60_000_000)

    assert [(line["event"], line["log_level"], line["to"]) for line in lines] == [
        ("segmentation_offload_refused", "info", "10.0.0.1"),
        ("batches_lost", "warning", "10.0.0.2"),
        ("batches_lost", "warning", "10.0.0.4"),
    ]
    assert lines[0]["why"] == "Input/output error"
    assert "update the kernel" in lines[1]["what_to_do"]


@pytest.mark.parametrize("action", Action)
def test_every_event_has_a_message(action: Action) -> None:
    """It is a sentence with the name of the other server, and without remaining placeholders."""
    for other in (OTHER, None):
        message = message_of(TraceEvent(action, 3, 9, other, "why"), "ss-0")
        assert message.endswith(".")
        assert "{" not in message
        assert "None" not in message


@pytest.mark.parametrize("state", health.STATES)
def test_every_state_has_a_message(telemetry: Telemetry, state: str) -> None:
    """It explains the state in a sentence."""
    with capture_logs() as lines:
        telemetry.handle_state(state, "", is_removed=False)
    assert lines[0]["message"].endswith(".")


def test_a_member_that_does_not_answer_is_logged_once(telemetry: Telemetry) -> None:
    """So an administrator sees in the leader's log that a member is down, and when it is back."""
    membership = Membership(
        (Member("ss-0", "h:0", b"\xcd" * 16), Member("ss-1", "h:1", b"\xab" * 16))
    )
    leads = STATUS._replace(role=Role.LEADER, term=2, membership=membership)

    def follower(last_heard_us: int | None) -> ServerStatus:
        return leads._replace(followers=(FollowerStatus("ss-1", 9, 0, 100, last_heard_us),))

    with capture_logs() as lines:
        telemetry.handle_followers(follower(SILENT_US - 1), 0)
        telemetry.handle_followers(follower(SILENT_US), 1)
        telemetry.handle_followers(follower(SILENT_US + 1), 2)
        telemetry.handle_followers(follower(0), 3)
    assert [(line["event"], line["other"]) for line in lines] == [
        ("member_silent", "ss-1"),
        ("member_answers", "ss-1"),
    ]


@pytest.mark.parametrize(("level", "count"), [("info", 1), ("debug", 3)])
def test_text_has_routine_only_for_debugging(
    capfd: pytest.CaptureFixture[str], level: str, count: int
) -> None:
    """An instance ID and the advice in a normal state are routine."""
    log = new_logger(LogFormat.TEXT, level, 1).bind(server="ss-0")
    log.info("incarnation", message="Routine.")
    log.info("state", message="ss-0 is catching up.", what_to_do="wait")
    assert len(capfd.readouterr().out.splitlines()) == count


def test_the_sentences_of_a_failover_have_names_and_numbers(telemetry: Telemetry) -> None:
    """The lost leader is named only in its own term."""
    third = ServerId("ss-2", bytes(16))
    with capture_logs() as lines:
        telemetry.handle_trace(TraceEvent(Action.FOLLOW, 3, 9, OTHER), 0)
        telemetry.handle_trace(TraceEvent(Action.PRE_CAMPAIGN, 3, 9), 0)
        telemetry.handle_trace(TraceEvent(Action.UPDATE_TERM, 4, 9, third), 0)
        telemetry.handle_trace(TraceEvent(Action.PRE_CAMPAIGN, 4, 9), 0)
    assert [line["message"] for line in lines[1:]] == [
        "No message from the leader ss-1. ss-0 asks who would vote for it in term 4.",
        "ss-2 has the higher term 4. ss-0 adopts it.",
        "No message from a leader. ss-0 asks who would vote for it in term 5.",
    ]


@pytest.mark.parametrize(("index", "end"), [(9, " up to index 9."), (0, ".")])
def test_an_unknown_index_is_left_out(index: int, end: str) -> None:
    """The live page gets events without their indexes."""
    message = message_of(TraceEvent(Action.CAUGHT_UP, 3, index, OTHER), "ss-0")
    assert message == f"ss-1 has all the data{end}"


def test_a_slow_disk_is_logged_once_a_minute(telemetry: Telemetry) -> None:
    with capture_logs() as lines:
        for second in range(100):
            telemetry.handle_slow_disk(1_500_000, second * 100_000, second * 1_000_000)
    assert [line["message"] for line in lines] == [
        "The disk of ss-0 is slow: a write took 1500 ms.",
        "The disk of ss-0 is slow: a write has been waiting for 6000 ms.",
    ]


def test_a_slow_write_soon_after_a_pause_names_both_causes(telemetry: Telemetry) -> None:
    telemetry.handle_pause(1_500_000, 0)
    with capture_logs() as lines:
        for now_us in (1_000_000, 100_000_000):
            telemetry.handle_slow_disk(1_500_000, 0, now_us)
    assert ["overload or a pause" in line["message"] for line in lines] == [True, False]


def test_a_slow_request_names_the_address_of_its_client(telemetry: Telemetry) -> None:
    with capture_logs() as lines:
        telemetry.handle_request(WRITE, 0)
    assert lines[0]["address"] == "10.0.0.9"


def test_only_a_usable_election_timeout_is_advised(telemetry: Telemetry) -> None:
    with capture_logs() as lines:
        telemetry.handle_pause(2_500_000, 0)
        telemetry.handle_pause(2_500_001, 1)
    assert lines[0]["what_to_do"].endswith("--election-timeout-ms 5000-10000")
    assert "--election-timeout-ms" not in lines[1]["what_to_do"]
