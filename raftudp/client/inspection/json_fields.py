"""The client's results in JSON. The fields are released: see raftudp/docs/shell.md#json-output."""

from __future__ import annotations

import base64
from typing import TYPE_CHECKING, Any, TypeAlias

from raftudp.client.inspection.data_use import DataUse, data_use
from raftudp.diagnosis.path_figures import datagram_bytes, follower_losses
from raftudp.diagnosis.restore_report import restore_report
from raftudp.wire.client_messages import DiagnosisAnswer, Follower, StatusAnswer

if TYPE_CHECKING:
    from raftudp.client.keys.types import LeaseInfo
    from raftudp.client.locks.lock_progress import Holder
    from raftudp.client.results import Change, ServerReport
    from raftudp.diagnosis.reports import Explanation
    from raftudp.store.keys.items import Item

JsonObject: TypeAlias = dict[str, Any]


def text_or_base64(value: bytes | None) -> str | JsonObject | None:
    """A key or value as text, or as base64 if it is not UTF-8."""
    if value is None:
        return None
    try:
        return value.decode("utf-8")
    except UnicodeDecodeError:
        return {"base64": base64.b64encode(value).decode("ascii")}


def bytes_from_json(value: object) -> bytes:
    """The inverse of `text_or_base64`. Raises ValueError."""
    match value:
        case str():
            return value.encode("utf-8")
        case {"base64": str(encoded), **others} if not others:
            return base64.b64decode(encoded, validate=True)
        case _:
            raise ValueError('a key or value is a string, or {"base64": "..."}')


def item_fields(item: Item | Change) -> JsonObject:
    """A key with its value and revision."""
    key, value = text_or_base64(item.key), text_or_base64(item.value)
    return {"key": key, "value": value, "revision": item.revision}


def number_fields(item: Item | Change | None) -> JsonObject:
    """The create revision, the version and the lease of a key. All are null if it is absent."""
    if item is None or item.value is None:
        return dict.fromkeys(("create_revision", "version", "lease"))
    lease = lease_text(item.lease) if item.lease else None
    return {"create_revision": item.create_revision, "version": item.version, "lease": lease}


def lease_text(lease: int) -> str:
    """The ID of a lease as `etcdctl` shows it. As a number, it would be too large for JSON."""
    return f"{lease:016x}"


def parse_lease(text: str) -> int:
    """The inverse of `lease_text`. Leading zeros can be left out. Raises ValueError."""
    digits = text.removeprefix("-")
    if 0 < len(digits) <= 16 and not digits.strip("0123456789abcdefABCDEF"):
        if (lease := int(text, 16)) and -(2**63) <= lease < 2**63:
            return lease
    raise ValueError(
        f"'{text}' is not the ID of a lease, which is a hexadecimal number such as 694d77aa9e38260f"
    )


def lease_fields(lease: LeaseInfo) -> JsonObject:
    """A lease, without its keys."""
    return {"lease": lease_text(lease.id), "ttl_s": lease.ttl, "left_s": round(lease.left_s, 3)}


def change_fields(change: Change) -> JsonObject:
    """A change from a watch."""
    return {**item_fields(change), "more": change.more, **number_fields(change)}


def lock_fields(name: bytes, holder: Holder) -> JsonObject:
    """A lock that is held."""
    return {"name": text_or_base64(name), "owner": holder.owner, "token": holder.token}


def why_fields(explanation: Explanation) -> JsonObject:
    """Why the cluster does not work."""
    return {**explanation._asdict(), "servers": [each._asdict() for each in explanation.servers]}


def status_fields(report: ServerReport, diagnosis: DiagnosisAnswer | None) -> JsonObject:
    """The status of one server. Without a `diagnosis`, the amounts of data are null."""
    if report.answer is None:
        return {"name": report.name, "error": report.error}
    use = data_use(diagnosis)
    data = dict.fromkeys(DataUse._fields) if use is None else use._asdict()
    return {**_status(report.answer, diagnosis), **data}


def _status(answer: StatusAnswer, diagnosis: DiagnosisAnswer | None) -> JsonObject:
    from raftudp.version import parse_reported_version

    cluster = answer.cluster
    version, is_native = parse_reported_version(answer.version)
    fields: JsonObject = {
        "name": answer.name,
        "role": answer.role,
        "term": answer.term,
        "leader": answer.leader.name or None,
        "commit_index": answer.commit_index,
        "last_applied": answer.last_applied,
        "last_log_index": answer.last_log_index,
        "incarnation": answer.instance_id.hex(),
        "cluster_id": cluster.cluster_id.hex() if cluster is not None else None,
        "epoch": cluster.epoch if cluster is not None else None,
        "durability": answer.durability,
        "state": answer.state,
        "uptime_s": answer.uptime_s,
        "membership": [
            {
                "name": member.name,
                "incarnation": member.instance_id.hex() if member.instance_id is not None else None,
                "voter": True,  # only voters are members
                "address": member.address,
            }
            for member in answer.membership.members
        ],
        "version": version,
        "native_module": is_native,
    }
    if answer.is_dismissed:
        fields["removed"] = True  # it can't join before `member add`
    if (size_bytes := datagram_bytes(diagnosis)) is not None:
        fields["datagram_bytes"] = size_bytes
    if (restore := restore_report(diagnosis)) is not None:
        fields["restore"] = {
            "state": "interrupted" if restore.is_interrupted else "running",
            "file": restore.file,
            "percent": restore.percent,
            "reads_refused": restore.is_closed,
        }
    if answer.role == "leader":
        losses = follower_losses(diagnosis, len(answer.followers))
        fields["followers"] = [*map(_follower, answer.followers, losses)]
    return fields


def _follower(follower: Follower, loss: float | None) -> JsonObject:
    return {
        "name": follower.name,
        "match_index": follower.match_index,
        "lag_entries": follower.lag_entries,
        "rtt_ms": milliseconds(follower.rtt_us),
        "last_heard_ms": milliseconds(follower.last_heard_us),
        "loss": loss,
    }


def milliseconds(microseconds: int | None) -> float | None:
    """Convert microseconds to milliseconds. None means never heard."""
    return None if microseconds is None else microseconds / 1000
