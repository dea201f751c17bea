"""The marker file: records, outside the replicas, that a cluster was created, and its recovery
epoch.

It is created in one atomic step, and changed only by compare-and-set. So if two commands create or
recover a cluster at the same time, one of them sees the other's change.

See raftudp/docs/guides/operate/create-cluster.md#the-marker-file.
"""

import json
from enum import Enum
from typing import Any, NamedTuple, Protocol

from raftudp.common.user_text import decode
from raftudp.core.consensus.vocabulary import Cluster, Member, Membership
from raftudp.errors import FoundingError
from raftudp.limits import IDENTIFIER_BYTES


class MarkerState(Enum):
    """The progress of the cluster's creation, or of its latest recovery."""

    CREATING = "founding"
    CREATED = "founded"
    RECOVERING = "recovering"
    """A surviving server was chosen to start a new recovery epoch. Until it has done so, the other
    servers keep their data.
    """
    RECOVERED = "recovered"
    """The surviving server has started the new recovery epoch: data of older epochs is obsolete."""


class MarkerContent(NamedTuple):
    """The content of a marker file."""

    state: MarkerState
    cluster: Cluster
    membership: Membership
    """The members with which the cluster was created; after a recovery, only the surviving server.
    """
    current_members: tuple[tuple[str, str], ...] = ()
    """The name and `host:port` of each current member, if the members differ from `membership`;
    otherwise empty. The leader writes this field, so that a server that joined later is still known
    after all replicas have lost their data. A stored marker may lack the field.
    """

    @property
    def servers(self) -> list[tuple[str, str]]:
        """The name and `host:port` of each latest known member."""
        first = [(member.name, member.address) for member in self.membership.members]
        return list(self.current_members) or first

    @property
    def survivor(self) -> Member:
        """During and after a recovery: the server from which the cluster continues."""
        return self.membership.members[0]


class Marker(Protocol):
    """A marker file, wherever it is; all methods raise FoundingError if it can't be used."""

    def read(self) -> MarkerContent | None:
        """The content; None if the file does not exist."""

    def create(self, content: MarkerContent) -> bool:
        """Create the marker file durably; False if it exists already, which changes nothing."""

    def replace(self, expected: MarkerContent, content: MarkerContent) -> bool:
        """Change the marker file durably if the content is `expected`; else return False."""


def content_to_json(content: MarkerContent) -> str:
    """Encode the content of a marker file as indented JSON."""
    cluster = content.cluster
    members = [_member_fields(member) for member in content.membership.members]

    fields: dict[str, object] = {
        "state": content.state.value,
        "cluster_id": cluster.cluster_id.hex(),
        "epoch": cluster.epoch,
        "epoch_id": cluster.epoch_id.hex(),
        "members": members,
    }
    if content.current_members:
        fields["current_members"] = [
            {"name": name, "address": address} for name, address in content.current_members
        ]
    return json.dumps(fields, indent=2) + "\n"


def _member_fields(member: Member) -> dict[str, str | None]:
    instance_id = None if member.instance_id is None else member.instance_id.hex()
    return {"name": member.name, "address": member.address, "incarnation": instance_id}


def content_read(text: str | bytes, marker: object) -> MarkerContent:
    """Parse a marker file; raises FoundingError, which names the file, if it is damaged."""
    try:
        # The text of a ConfigMap keeps the byte-order mark of the file that it was made from.
        data = text.encode() if isinstance(text, str) else text
        return _content_from_json(decode(data))
    except KeyError as error:
        why = f"{error} is missing"
    except RecursionError:
        why = "it is no marker file"
    except (ValueError, TypeError) as error:
        why = str(error)
    raise FoundingError(
        f"The marker file {marker} is damaged ({why}). Replace it by a copy: it records which"
        " cluster was created."
    )


def _content_from_json(text: str) -> MarkerContent:
    """Parse the text of `content_to_json`; raises ValueError, KeyError, TypeError,
    RecursionError.
    """
    fields = json.loads(text)
    if not isinstance(fields, dict):
        raise TypeError("it is not a JSON object")
    epoch = fields["epoch"]
    if type(epoch) is not int:
        raise ValueError("the epoch is not a number")

    cluster = Cluster(_identifier(fields["cluster_id"]), epoch, _identifier(fields["epoch_id"]))
    members = tuple(_member_from(member) for member in fields["members"])
    current = tuple(
        (str(member["name"]), str(member["address"]))
        for member in fields.get("current_members", ())
    )
    return MarkerContent(MarkerState(fields["state"]), cluster, Membership(members), current)


def _member_from(fields: dict[str, Any]) -> Member:
    name = str(fields["name"])
    address = str(fields["address"])
    return Member(name, address, _identifier(fields["incarnation"]))


def _identifier(text: str) -> bytes:
    identifier = bytes.fromhex(text)
    if len(identifier) != IDENTIFIER_BYTES:
        raise ValueError("an identifier has the wrong length")
    return identifier
