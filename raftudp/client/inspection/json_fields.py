"""The client's results in JSON. The fields are a public interface, and must stay compatible.

See raftudp/docs/reference/json-output.md.
"""

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from raftudp.client.keys.types import LeaseInfo
    from raftudp.client.locks.lock_progress import Holder
    from raftudp.client.results import Change
    from raftudp.core.store.keys.items import Item
    from raftudp.diagnosis.reports import Explanation

type JsonObject = dict[str, Any]


def text_or_base64(value: bytes | None) -> str | JsonObject | None:
    """A key or value as text, or as base64 if it is not UTF-8."""
    if value is None:
        return None
    try:
        return value.decode("utf-8")
    except UnicodeDecodeError:
        import base64

        return {"base64": base64.b64encode(value).decode("ascii")}


def bytes_from_json(value: object) -> bytes:
    """The inverse of `text_or_base64`. Raises ValueError."""
    match value:
        case str():
            return value.encode("utf-8")
        case {"base64": str(encoded), **others} if not others:
            import base64

            return base64.b64decode(encoded, validate=True)
        case _:
            raise ValueError('a key or value is a string, or {"base64": "..."}')


def item_fields(item: Item | Change) -> JsonObject:
    """The JSON fields of a key, with its value and revision."""
    key = text_or_base64(item.key)
    value = text_or_base64(item.value)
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
    is_hexadecimal = not digits.strip("0123456789abcdefABCDEF")
    if is_hexadecimal and 0 < len(digits) <= 16:
        lease = int(text, 16)
        if lease != 0 and -(2**63) <= lease < 2**63:
            return lease

    raise ValueError(
        f"'{text}' is not the ID of a lease, which is a hexadecimal number such as 694d77aa9e38260f"
    )


def lease_fields(lease: LeaseInfo) -> JsonObject:
    """The JSON fields of a lease, without its keys."""
    return {"lease": lease_text(lease.id), "ttl_s": lease.ttl, "left_s": round(lease.left_s, 3)}


def change_fields(change: Change) -> JsonObject:
    """The JSON fields of a change from a watch."""
    return {**item_fields(change), "more": change.more, **number_fields(change)}


def lock_fields(name: bytes, holder: Holder) -> JsonObject:
    """The JSON fields of a held lock: its name, owner and fencing token."""
    return {"name": text_or_base64(name), "owner": holder.owner, "token": holder.token}


def why_fields(explanation: Explanation) -> JsonObject:
    """The JSON fields of a diagnosis, as `why` reports it."""
    return {**explanation._asdict(), "servers": [each._asdict() for each in explanation.servers]}
