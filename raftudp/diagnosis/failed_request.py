"""What a client knows when a request fails."""

from collections.abc import Mapping, Sequence
from enum import Enum
from typing import Final, NamedTuple, Protocol

from raftudp.common.python_advice import NEW_CLIENT
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.diagnosis.causes import Cause
from raftudp.diagnosis.places import Places
from raftudp.errors import UNKNOWN_ROUTE, Diagnosis, NameNotResolved, NoAnswer, Route
from raftudp.formats.wire.client_messages import LeaderHint


class Condition(Enum):
    """The state that a server's latest answer shows, from the worst to the best."""

    SILENT = 0
    OTHER_CLUSTER = 1
    OLD_EPOCH = 2
    EMPTY = 3
    TOTAL_LOSS = 4
    QUORUM_LOST = 5
    NOT_OPEN = 6
    NO_LEADER = 7
    SERVING = 8


_REASONS: Final = {
    Condition.SILENT: "silent",
    Condition.OTHER_CLUSTER: "other-cluster",
    Condition.OLD_EPOCH: "other-cluster",
    Condition.EMPTY: "blank",
    Condition.TOTAL_LOSS: "total-loss",
    Condition.QUORUM_LOST: "quorum-lost",
    Condition.NOT_OPEN: "not-open",
    Condition.NO_LEADER: "no-leader",
    Condition.SERVING: "slow",
}
"""The value of `NoAnswer.reason` for each condition of the cluster."""
_BEGIN_ANEW: Final = f" If the cluster was replaced by a new one, {NEW_CLIENT}"
"""The sentence added to a client's error message after a cluster ID mismatch. It is not part of the
`Finding`, because a shell switches to the new cluster by itself.
"""
NO_KEY: Final = ", and no key was given"
"""The clause added to a "no answer" error if the client has no cluster key, because servers with a
key ignore such a client.
"""
LEADER_MISSED_US: Final = 5_000_000
"""Time without a leader after which an election, which usually takes a second, counts as blocked. A
replica also counts a peer as silent after this time without a message.
"""
NOT_ANSWERED: Final = "DNS did not answer"


def resolve_advice(unresolved: Mapping[str, str], *, is_in_pod: bool) -> str:
    """What to do about names that can't be resolved. `unresolved` has the reasons by address."""
    if not is_in_pod:
        return "Check the spelling and the name server, or use IP addresses"
    if set(unresolved.values()) == {NOT_ANSWERED}:
        return (
            "Check that the DNS of Kubernetes runs, that this pod's dnsPolicy uses it, and that"
            " network policies allow egress to port 53"
        )
    if any(".svc" not in address for address in unresolved):
        return (
            "A short name works only in the replicas' namespace, and while its pod exists."
            " Write POD.SERVICE.NAMESPACE.svc:PORT"
        )
    return (
        "Check each part of POD.SERVICE.NAMESPACE.svc: the pod and its headless Service must exist"
        " there. A client with hostNetwork needs dnsPolicy: ClusterFirstWithHostNet"
    )


def with_errors(send_errors: Mapping[str, str]) -> str:
    """List addresses with the kernel's errors, as in "a:1, b:1 (Network is unreachable)"."""
    by_error: dict[str, list[str]] = {}
    for address, error in send_errors.items():
        by_error.setdefault(error, []).append(address)
    return ", ".join(f"{', '.join(addresses)} ({error})" for error, addresses in by_error.items())


class Contact(Protocol):
    """A server, as a client knows it from its latest answer."""

    address: str
    name: str | None
    condition: Condition
    told_cluster: Cluster | None
    told_leader: LeaderHint | None


class FailedRequest(NamedTuple):
    """What a client knows when a request fails: which servers it asked, and what they answered."""

    asked: Sequence[Contact]
    """The servers that the client knows. A replica with several addresses appears once."""
    answered: Sequence[Contact]
    members: Sequence[str]
    """The names of the cluster's members, or none if they are not known. The user may have listed
    only some of them.
    """
    cluster: Cluster | None
    """The ID and recovery epoch of the cluster that the client has used, or None if it has used
    none.
    """
    unresolved: Mapping[str, str]
    """Maps each server address whose host name can't be resolved to the reason."""
    send_errors: Mapping[str, str]
    """Maps each server address to which this machine can't send to the kernel's error."""
    has_key: bool
    places: Places
    is_directed: bool
    """Whether the request was addressed to one particular server, and not to the whole cluster."""
    leaderless_us: int = 0
    """How long, during this request, the servers that know no leader have all been reporting so."""
    is_in_pod: bool = False

    @property
    def best(self) -> Contact | None:
        """The server that reported the healthiest condition, or None if no server answered."""
        return max(self.answered, key=lambda server: server.condition.value, default=None)

    @property
    def told_cluster(self) -> Cluster | None:
        """The cluster of the `best` server; None if it is empty, or if no server answered."""
        return None if self.best is None else self.best.told_cluster

    @property
    def holding(self) -> list[Contact]:
        """The servers whose answers show that they belong to a cluster, and so are not empty."""
        return [server for server in self.answered if server.told_cluster is not None]

    @property
    def condition(self) -> Condition:
        """The condition of the cluster: the healthiest one that any server reported."""
        condition = Condition.SILENT if self.best is None else self.best.condition
        if condition is Condition.NO_LEADER and not self.holding:
            return Condition.EMPTY  # they lost their data after they had reported no leader
        return condition

    @property
    def silent_leader(self) -> LeaderHint | None:
        """The leader that all serving replicas name, if that leader has not answered. Otherwise
        None, as also for a request to one particular server.
        """
        named = {one.told_leader for one in self.answered if one.condition is Condition.SERVING}
        if self.is_directed or len(named) != 1:
            return None

        (leader,) = named
        if leader is None:
            return None
        has_answered = any(one.name == leader.name for one in self.answered)
        return None if has_answered else leader

    @property
    def unresolved_hosts(self) -> str:
        """The hosts that can't be resolved, each with its reason."""
        return ", ".join(f"{at.rpartition(':')[0]} ({why})" for at, why in self.unresolved.items())

    def error(
        self, found: Diagnosis, *, is_final: bool = False, route: Route = UNKNOWN_ROUTE
    ) -> NoAnswer:
        """Build the exception for this failed request, with `found` as its message and
        `finding`.
        """
        reason = _REASONS[self.condition]
        text = str(found)
        if self.condition is Condition.OTHER_CLUSTER:
            text += _BEGIN_ANEW

        if self.is_directed and found.cause == Cause.NAME_NOT_RESOLVED:
            hosts = self.unresolved_hosts
            return NameNotResolved(text, hosts, finding=found, is_final=is_final, route=route)
        return NoAnswer(text, reason, finding=found, is_final=is_final, route=route)
