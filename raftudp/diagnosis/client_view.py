"""Diagnoses a cluster with only the application key, from name resolution, the servers' status
answers and one trial read.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

from raftudp.common.sentences import Names
from raftudp.diagnosis.advice import CANT_SEND, HINT_CANT_SEND
from raftudp.diagnosis.causes import Cause
from raftudp.diagnosis.commands import Remedy
from raftudp.diagnosis.failed_request import resolve_advice, with_errors
from raftudp.diagnosis.finding import Finding
from raftudp.diagnosis.reports import Explanation, ServerExplanation, ServerReport, send_errors_of
from raftudp.errors import ClientError, without_advice
from raftudp.formats.wire.replica_states import LEADER
from raftudp.system.kubernetes.pod_names import set_and_ordinal
from raftudp.system.network.addresses import is_numeric

_SERVICES: Final = Remedy(
    "To see the Services with their namespaces, ports and protocols",
    "kubectl get services --all-namespaces",
)
_KEY: Final = (
    "The key and the addresses must be of the same cluster. A replica ignores the key of another"
    " {other}, and logs datagrams_refused."
)
_SERVICE: Final = (
    "A Service must select the replicas, and its port needs `protocol: UDP`: the default is TCP."
    " A gateway's Service does not work here. Better name each replica, as"
    " POD.SERVICE.NAMESPACE.svc:PORT."
)
_POLICY: Final = (
    "Network policies must admit UDP to the replicas. This pod needs the label raftudp-client=true"
    ", and its own policies must allow the egress."
)


class SeenServer(NamedTuple):
    """What a client finds at one address."""

    report: ServerReport
    ip: str | None = None
    """The IP addresses of the server's host, separated by commas."""
    unresolved: str | None = None
    """Why the server's host name can't be resolved. None if it was resolved."""
    is_closed: bool = False
    """Whether a datagram to the server's UDP port was refused, as if nothing listened there."""

    @property
    def may_be_service(self) -> bool:
        """Whether the host may be a Kubernetes Service: it is not named like a StatefulSet's
        pod.
        """
        host, _, _ = self.report.server.rpartition(":")
        first_label, _, _ = host.partition(".")
        return set_and_ordinal(first_label) is None

    def __str__(self) -> str:
        address = self.report.server
        answer = self.report.answer
        at = f"{address} ({self.ip})" if self.ip and not is_numeric(address) else address
        if answer is None and self.unresolved:
            return f"{address} can't be resolved: {self.unresolved}"
        if send_errors := send_errors_of([self.report]):
            return HINT_CANT_SEND.format(unsent=with_errors(send_errors))

        if answer is None:
            symptom = "refuses UDP" if self.is_closed else "does not answer over UDP"
            return f"{at} {symptom}"
        if answer.cluster is None:
            return f"{at} answers, and is empty"

        if answer.role == LEADER:
            role = "leads"
        elif answer.leader.name:
            role = f"follows {answer.leader.name}"
        else:
            role = "hears no leader"
        return f"{at} answers, and {role} in the cluster {answer.cluster.cluster_id.hex()}"


class ClientView(NamedTuple):
    """Everything that a client with only the application key can see of a cluster."""

    servers: Sequence[SeenServer]
    read_error: ClientError | None
    is_in_pod: bool

    def explanation(self) -> Explanation:
        """Return the most likely cause of any problem, and a one-line description of each
        server.
        """
        found = self._finding()
        lines = (
            ServerExplanation(one.report.name or one.report.server, one.report.server, str(one))
            for one in self.servers
        )
        return Explanation(found.cause, found.text, tuple(lines), found.command)

    def _finding(self) -> Finding:
        answers = [one.report.answer for one in self.servers if one.report.answer]
        silent = [one for one in self.servers if one.report.answer is None]
        error = self.read_error
        read = "A read fails" if error else "A read works"

        if not answers:
            return Finding.note(f"{read}, and no server answers.").then(self._silence(silent))

        cluster_ids = {one.cluster.cluster_id for one in answers if one.cluster}
        if len(cluster_ids) > 1:
            problem = f"{read}, and the addresses lead to different clusters."
            return Finding.of(Cause.OTHER_CLUSTER, problem, "Name the servers of only one cluster.")
        if error is None and not silent:
            return Finding.of(Cause.NONE, f"{read}, and all servers answer this client.")

        found = Finding.note(f"{read}: {without_advice(error)}." if error else f"{read}.")

        # The cluster has named its members, so only the other addresses can be mistakes.
        if strangers := [one for one in silent if one.report.name is None]:
            names = Names(one.report.server for one in strangers)
            found = found.then(Finding.note(f"No answer comes from {names}."))
            found = found.then(self._silence(strangers))
        if members := Names(one.report.name for one in silent if one.report.name):
            step = (
                f"\n{members} {members:does|do} not answer. Check that {members:it runs|they run},"
                " and that the network admits UDP: a client must reach every member."
            )
            found = found.then(Finding.of(Cause.MEMBERS_DOWN, step))

        if error is None:
            return found
        if error.finding is None:
            return found.with_cause(Cause.NO_ANSWER)
        return found._replace(cause=error.finding.cause)

    def _silence(self, servers: Sequence[SeenServer]) -> Finding:
        """List the possible reasons why these servers are silent. A client can't tell
        them apart.
        """
        send_errors = send_errors_of(one.report for one in servers)
        if len(send_errors) == len(servers):
            return CANT_SEND.found(unsent=with_errors(send_errors))

        resolved = [one for one in servers if not one.unresolved]
        silent = [one for one in resolved if not one.is_closed]

        checks = []
        if unresolved := {one.report.server: one.unresolved for one in servers if one.unresolved}:
            advice = resolve_advice(unresolved, is_in_pod=self.is_in_pod)
            checks.append(f"Names can't be resolved. {advice}.")
        if len(silent) < len(resolved):
            checks.append("Nothing listens on that UDP port. Compare it with the replicas' port.")
        if self.is_in_pod and any(one.may_be_service for one in resolved):
            checks.append(_SERVICE)
        if silent and self.is_in_pod:
            checks += [_KEY.format(other="release or an earlier installation"), _POLICY]
        elif silent:
            checks += [_KEY.format(other="cluster"), "Firewalls must admit UDP to the replicas."]
        if resolved:
            checks.append("The replicas must run, at these addresses and ports.")

        if silent:
            cause = Cause.NO_ANSWER
        elif resolved:
            cause = Cause.NOT_RUNNING
        else:
            cause = Cause.NAME_NOT_RESOLVED

        text = checks[0]
        if len(checks) > 1:
            text = "\n- ".join(["Check these causes:", *checks])
        remedy = _SERVICES if self.is_in_pod else None
        return Finding.of(cause, text)._replace(remedy=remedy)
