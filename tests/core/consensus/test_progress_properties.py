"""A leader's picture of a follower holds its invariants, whatever the follower answers."""

from hypothesis import given, settings
from hypothesis import strategies as st

from raftudp.core.consensus.entry_transfer import SentMessage
from raftudp.core.consensus.progress import Mode, Progress
from raftudp.core.consensus.replication_messages import AppendEntries, AppendEntriesResponse
from raftudp.core.consensus.vocabulary import Role
from raftudp.limits import IN_FLIGHT_BYTES_MAXIMUM
from tests.core.consensus.one_server import OneServer, identity

ANSWERS = st.builds(
    AppendEntriesResponse,
    term=st.sampled_from([1, 2, 3, 3, 3, 3]),
    round=st.integers(0, 40),
    success=st.booleans(),
    match_index=st.integers(0, 30),
    rejected_index=st.integers(0, 30),
    hint_index=st.integers(0, 30),
    hint_term=st.integers(0, 4),
)
HAPPENINGS = st.lists(
    st.one_of(
        ANSWERS, st.integers(1, 5).map(lambda count: [b"x" * 400] * count), st.just("heartbeat")
    ),
    max_size=30,
)


def in_flight(progress: Progress) -> int:
    """The sum that `in_flight_bytes` keeps."""
    return sum(run.sent.size_bytes for run in progress.entries.flight._by_key)


@settings(max_examples=60, deadline=None)
@given(HAPPENINGS)
def test_progress_keeps_its_invariants_under_any_answers(
    happenings: list[AppendEntriesResponse | list[bytes] | str],
) -> None:
    """match_index < next_index, neither match index nor rounds fall, the window stays in bounds;
    and nothing that a follower says makes the leader change its log or commit alone.
    """
    one = OneServer("abc")
    one.follow("b", term=2, terms=[2, 2])
    one.lead()
    state = one.state
    log = state.log.between(1, state.log.last_index)
    for happening in happenings:
        progress = state.as_leader.progress[identity("b")]
        match_before = progress.match_index
        round_before = progress.acknowledged_round
        commit_before = state.commit_index
        if isinstance(happening, AppendEntriesResponse):
            one.receive("b", happening)
        elif isinstance(happening, str):
            one.time_out()
        else:
            one.propose(*happening)
            log += one.last.entries
        if state.role is not Role.LEADER:
            break
        assert match_before <= progress.match_index < progress.next_index
        assert progress.next_index <= state.log.last_index + 1
        assert round_before <= progress.acknowledged_round <= state.replication.round
        assert progress.path.in_flight_bytes == in_flight(progress)
        assert 0 < progress.path.window_bytes <= IN_FLIGHT_BYTES_MAXIMUM
        assert progress.mode is Mode.REPLICATE or not progress.entries.unacknowledged_bytes
        assert state.log.between(1, state.log.last_index) == log
        assert state.commit_index == commit_before, "the leader has not written: two are needed"
        for message in one.sent(AppendEntries, "b"):
            last = message.previous_log_index + len(message.entries)
            assert last > progress.match_index or not message.entries


@settings(max_examples=60, deadline=None)
@given(
    st.lists(st.tuples(st.integers(1, 40), st.integers(1, 40), st.integers(0, 40), st.booleans()))
)
def test_a_rejection_never_moves_next_index_to_or_below_match_index(
    rejections: list[tuple[int, int, int, bool]],
) -> None:
    """Whether late, doubled, or of a round before the last rewind."""
    progress = Progress(next_index=31, next_round=1, body_bytes=1_000)
    progress.matched(10, 1, 0)
    progress.entries.send(SentMessage(10, 30, 1_000), 1, 0)
    progress.next_index = 31
    for round_, previous, resume_after, agreed in rejections:
        next_before = progress.next_index
        progress.rejected(previous, resume_after, agreed, round_, 0)
        assert progress.match_index == 10 < progress.next_index <= next_before
