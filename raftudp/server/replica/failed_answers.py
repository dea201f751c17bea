"""Builds the log report and the substitute answer for an answer that can't be encoded."""

from raftudp.core.store.commands import CallStatus
from raftudp.errors import EncodeError
from raftudp.formats.wire.admin_messages import AdminAnswer
from raftudp.formats.wire.client_messages import (
    Answer,
    Called,
    LeaderHint,
    ReadAnswer,
    RefusalReason,
    RequestRefused,
)
from raftudp.server.replica.received import FormatFault


def fault_of(answer: Answer, error: EncodeError) -> FormatFault:
    """Returns the log's report about an answer that can't be encoded."""
    if isinstance(answer, Called):
        return FormatFault("A write was committed, but its result can't be encoded.", error)
    return FormatFault(f"The answer {type(answer).__name__} can't be encoded.", error)


def substitute_for(answer: Answer, error: EncodeError) -> Answer | None:
    """Return the answer that tells the client about an encoding error. Returns None if the protocol
    has no suitable answer: a refusal would claim that an executed request was not done. The client
    then reports an unknown outcome after its timeout.
    """
    if isinstance(answer, Called) and answer.status is not CallStatus.FAILED:
        return answer._replace(status=CallStatus.FAILED, data=str(error).encode(errors="replace"))

    if isinstance(answer, ReadAnswer):
        requests = tuple(result.request for result in answer.results)
    else:
        request = getattr(answer, "request", None)
        if request is None or isinstance(answer, AdminAnswer):
            return None
        requests = (request,)
    return RequestRefused(requests, RefusalReason.NOT_ENCODED, LeaderHint("", ""), member=None)
