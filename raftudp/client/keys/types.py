"""Requests and results, with the meanings that etcd's API gives them.

A range is a key and an end that is not included. An empty end means only this key, and a zero byte
means all keys from it on.
"""

from collections.abc import Sequence
from typing import NamedTuple

from raftudp.core.store.keys.commands import Target
from raftudp.core.store.keys.records import KeyValue


class Range(NamedTuple):
    """The parameters of a range read. For all numbers, 0 means that the option is not used."""

    key: bytes
    end: bytes = b""
    limit: int = 0
    revision: int = 0
    """The revision at which the keys are read. 0 means the current one."""
    keys_only: bool = False
    count_only: bool = False
    sort_by: Target = Target.KEY
    descending: bool = False
    min_mod_revision: int = 0
    max_mod_revision: int = 0
    min_create_revision: int = 0
    max_create_revision: int = 0


class RangeResult(NamedTuple):
    """The keys that were read."""

    revision: int
    items: tuple[KeyValue, ...]
    more: bool
    """Whether more keys match than `Range.limit` allowed to be returned."""
    total: int
    """The number of keys in the range, without filters and limit."""


class StepResult(NamedTuple):
    """What one step of a transaction did."""

    revision: int
    """The store's revision after this step. As in etcd, steps before the transaction's first change
    have the old revision, and all others the new one.
    """
    items: Sequence[KeyValue]
    """The keys and values that this step has read. Empty for a put or a delete."""
    total: int
    """The number of keys that this step found in its range, ignoring the limit, or the number that
    it deleted.
    """


class TxnResult(NamedTuple):
    """What a transaction did."""

    revision: int
    outcomes: tuple[bool, ...]
    """Whether the comparisons held, for the outer transaction and then each executed nested one."""
    steps: tuple[StepResult, ...]
    """The result of each step that was executed, also in nested transactions."""


class LeaseInfo(NamedTuple):
    """What the leader knows about a lease. See raftudp/docs/reference/keys.md#leases."""

    id: int
    """The ID of the lease. The shell and `etcdctl` show it in hexadecimal."""
    ttl: int
    """The time to live with which the lease was granted, in seconds."""
    left_s: float
    """The approximate number of seconds until the lease expires, if nobody renews it."""
    keys: tuple[bytes, ...]
    """The lease's keys in order, if they were asked for."""
    revision: int
    """The current revision at the time of the answer."""


class LeaseList(NamedTuple):
    """The IDs of all leases."""

    revision: int
    leases: tuple[int, ...]
