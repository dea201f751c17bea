"""How much a long job asks for at a time."""

from raftudp.core.congestion.backlog import Backlog


def test_a_job_asks_for_what_it_has_finished_in_the_last_second() -> None:
    """It stays between the minimum and the maximum."""
    backlog = Backlog(2, 20)
    assert backlog.allowed(0) == 2
    backlog.note_finished(5, 0.1)
    assert backlog.allowed(0.5) == 7
    backlog.note_finished(15, 0.9)
    assert [backlog.allowed(now_s) for now_s in (1, 1.5, 2)] == [20, 17, 2]
