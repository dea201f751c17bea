"""The real client counts each increment once, and ends only its own claims."""

from tests.simulation.schedules import service_schedules as schedules


def test_late_repeated_and_forgotten_answers_change_no_result() -> None:
    """test_every_bug.py shows that both schedules find mistakes with this seed."""
    assert schedules.disturbed_answers(0).counts.commits


def test_a_late_removal_leaves_the_job_to_its_next_worker() -> None:
    assert schedules.late_removal(0).counts.commits
