"""Makes all replicas skip a command of the user's state machine that no replica has enough memory
to execute.
"""

from raftudp.client.blocking_client import Client
from raftudp.client.steps import AdminSteps
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.figures import measurements_of
from raftudp.diagnosis.plan_rules import objection_to_skip
from raftudp.errors import NotDone
from raftudp.formats.wire.client_messages import StatusAnswer
from raftudp.operations.administration.administrative_command import Confirm


def skip_command(
    client: Client, index: int, confirm: Confirm, *, timeout: float, force: bool
) -> None:
    """Let all replicas skip the command at this index. Raises ClientError."""
    answers = _ask(client, index, timeout)
    diagnoses = client.ask_diagnosis(answers, timeout=timeout)
    reported = (measurements_of(told).stopped_machine for told in diagnoses.values())
    stopped = next((one for one in reported if one and one.stopped_at == index), None)
    cluster = next((answer.cluster for answer in answers.values() if answer.cluster), None)
    if stopped is None or cluster is None:
        raise NotDone(
            f"nothing was changed: no replica has stopped at index {index}. `why` shows the index"
        )

    keys = "Later writes of keys may be lost or run twice" if force else "Keys and values are kept"
    lines = [
        (
            f"All replicas will skip the command at index {index}. The state machine {stopped.name}"
            f" continues with its state before that command. {keys}."
        ),
        (
            "If a replica has executed the command earlier, this call and all later calls are lost,"
            " acknowledged calls too. In that case, give the replicas more memory instead."
        ),
    ]
    confirm(cluster.cluster_id, lines)

    _ask(client, index, timeout)  # the question may have taken long
    AdminSteps(client).skip_command(index, timeout=timeout, force=force)


def _ask(client: Client, index: int, timeout_s: float) -> dict[str, StatusAnswer]:
    """The status of the servers, by address. Raises NotDone if the command must not be skipped."""
    reports = AdminSteps(client).wait_for_answer(timeout=timeout_s)
    answers = {report.server: report.answer for report in reports if report.answer is not None}
    if not answers:
        raise NotDone(f"nothing was changed: {reports[0].error}")
    if objection := objection_to_skip(Evidence(reports), index):
        raise NotDone(str(objection))
    return answers
