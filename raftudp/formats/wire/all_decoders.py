"""The complete tables that map type codes to message classes and their decoders."""

from collections.abc import Mapping
from typing import Any, Final

from raftudp.core.consensus.messages import Message
from raftudp.core.consensus.replication_messages import EntryPiece, InstallSnapshot
from raftudp.formats.encoding.field_checks import DecoderRow, codes_in
from raftudp.formats.wire import (
    admin_decoders,
    client_decoders,
    replication_decoders,
    server_decoders,
)
from raftudp.formats.wire.client_messages import Answer, Part, Request
from raftudp.formats.wire.envelope import Kind

MESSAGES: Final[dict[int, DecoderRow[Message]]] = (
    replication_decoders.MESSAGES | server_decoders.MESSAGES
)
REQUESTS: Final[dict[int, DecoderRow[Request]]] = client_decoders.REQUESTS | admin_decoders.REQUESTS
ANSWERS: Final[dict[int, DecoderRow[Answer]]] = client_decoders.ANSWERS | admin_decoders.ANSWERS
TABLES: Final[dict[Kind, Mapping[int, DecoderRow[Any]]]] = {
    Kind.SERVER: MESSAGES,
    Kind.REQUEST: REQUESTS,
    Kind.ANSWER: ANSWERS,
}
CODES: Final = codes_in(MESSAGES, REQUESTS, ANSWERS)
NUMBER_AT: Final[dict[type, int]] = {
    kind: kind._fields.index("number") for kind in (Part, EntryPiece, InstallSnapshot)
}
"""The message types whose consecutive pieces form a `Run`, each with the position of its field
`number`. All their fields but `data` are integers. If a decoder accepts two pieces of a run, it
must accept those between them.
"""
