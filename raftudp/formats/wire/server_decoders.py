"""Decoders for messages between servers, except for those in `replication_decoders`.

They check the number, types and ranges of all fields, and raise `DecodeError` if anything is wrong.
"""

from raftudp.core.consensus import messages
from raftudp.core.consensus.messages import Message
from raftudp.core.consensus.vocabulary import MembershipPosition, ObservedState
from raftudp.errors import DecodeError
from raftudp.formats.encoding.field_checks import (
    BOOLEAN,
    DecoderRow,
    or_empty,
    or_none,
    record,
    row,
)
from raftudp.formats.encoding.fields import address
from raftudp.formats.encoding.records import membership_from, server_id_from


def _discovery_response(response: messages.DiscoveryResponse) -> messages.DiscoveryResponse:
    if response.leader is None and response.leader_address:
        raise DecodeError("there is a leader address without a leader")
    return response


_position = record(MembershipPosition, was_member=BOOLEAN)

MESSAGES: dict[int, DecoderRow[Message]] = {
    3: row(messages.RequestVote),
    4: row(messages.RequestVoteResponse, vote_granted=BOOLEAN),
    5: row(messages.RequestPreVote),
    6: row(messages.RequestPreVoteResponse, vote_granted=BOOLEAN),
    7: row(messages.TimeoutNow),
    8: row(messages.FirstMembership, membership=membership_from),
    9: row(messages.DiscoveryMessage, address=address, membership_position=_position),
    10: row(
        messages.DiscoveryResponse,
        _discovery_response,
        leader=or_none(server_id_from),
        leader_address=or_empty(address),
        is_dismissed=BOOLEAN,
        is_quorum_lost=BOOLEAN,
        seen=record(ObservedState, voted_for=or_none(server_id_from)),
    ),
    11: row(messages.Challenge),
    12: row(
        messages.ChallengeResponse,
        address=address,
        membership_position=_position,
        wants_to_join=BOOLEAN,
    ),
    13: row(messages.Leave),
    14: row(messages.Removed),
    15: row(messages.Evicted),
    16: row(messages.EpochNotice),
    19: row(messages.Stopping),
    27: row(messages.MayStop),
    121: row(messages.LeftBehind),
}
"""The decoders of the messages, by type code. Fields that a row does not name are integers."""
