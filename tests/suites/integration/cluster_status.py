"""The status of a cluster's replicas, and functions that wait for a certain status."""

from collections.abc import Callable

from raftudp import Client
from raftudp.formats.wire.client_messages import StatusAnswer
from tests.suites.integration.replicas import until_timeout


def answers(client: Client) -> dict[str, StatusAnswer]:
    """The status answers of the replicas that answer, by name."""
    reports = client.status()
    return {report.answer.name: report.answer for report in reports if report.answer}


def leader_of(seen: dict[str, StatusAnswer]) -> StatusAnswer | None:
    """The leader of the latest epoch and term in these answers, if there is one."""
    leaders = [one for one in seen.values() if one.role == "leader" and one.cluster]
    return max(leaders, key=lambda one: (one.cluster.epoch, one.term), default=None)


def is_voter(seen: dict[str, StatusAnswer], name: str) -> bool:
    """Whether `name` is ready and a member of the leader's membership."""
    leader = leader_of(seen)
    answer = seen.get(name)
    if leader is None or answer is None or answer.state != "ready":
        return False
    member = leader.membership.member(name)
    return member is not None and member.instance_id == answer.instance_id


def log_end(client: Client) -> int:
    """The leader's last log index."""
    return leader_of(wait_for(client, "a leader", leader_of)).last_log_index


def wait_for_tick(client: Client) -> None:
    """Wait for the next log entry of a cluster to which no client writes."""
    before = log_end(client)
    wait_for(client, "a tick", lambda seen: any(one.last_applied > before for one in seen.values()))


def wait_for(
    client: Client, what: str, holds: Callable[[dict[str, StatusAnswer]], bool]
) -> dict[str, StatusAnswer]:
    """Ask until the condition holds for the answers, and return them."""
    seen: dict[str, StatusAnswer] = {}
    for _ in until_timeout():
        seen = answers(client)
        if holds(seen):
            return seen
    shown = {name: (one.role, one.state, one.term) for name, one in seen.items()}
    raise AssertionError(f"{what}: not within the time limit; last status: {shown}")


def wait_for_voters(
    client: Client, *names: str, not_as: tuple[bytes, ...] = ()
) -> dict[str, StatusAnswer]:
    """Wait until all of these are ready members. Their instances must not be in `not_as`."""

    def all_are(seen: dict[str, StatusAnswer]) -> bool:
        return all(is_voter(seen, name) for name in names) and not any(
            seen[name].instance_id in not_as for name in names
        )

    return wait_for(client, f"{', '.join(names)} as voters", all_are)
