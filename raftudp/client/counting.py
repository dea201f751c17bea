"""Implements the clients' `count` and `increment`.

`increment` normally sends one `Increment` command. It falls back to a read and a conditional write,
as in `update`, if a subclass of the client must see the values (it overrides `get` or
`compare_and_set`), or if the command can't handle the key or a number, such as one with over 18
digits or with white space. It also does so for the key of the client's own `present` block, because
the command can't check whose lease a key has. There, concurrent calls share a write.
"""

import re
from collections.abc import Callable
from contextlib import suppress
from datetime import timedelta
from functools import partial
from typing import Final

from raftudp.client import calls
from raftudp.client.change_scope import ChangeScope
from raftudp.client.client_base import ClientBase, ClientState, state_of
from raftudp.client.contention import CONFLICT, Conflict, ContendedCall
from raftudp.client.coroutines import awaited
from raftudp.client.keys.failures import error_of
from raftudp.client.keys.keyspace import new_lease_id
from raftudp.client.keys.shared_increments import SharedIncrement
from raftudp.client.overrides import overrides_any
from raftudp.client.present_writes import NOT_EXECUTED, PresentKey, present_key, read_for_write
from raftudp.client.requests import ListKeys, ReadRange, check_limits
from raftudp.client.results import Executed, Listing, RangeKeys
from raftudp.core.store.keys.commands import Failure, GetRange, GrantLease, Increment, RevokeLease
from raftudp.core.store.keys.counters import NEEDS_TTL, from_receipt
from raftudp.core.store.keys.intervals import range_after
from raftudp.core.store.keys.items import Item
from raftudp.errors import ClientError, InvalidRequest, InvalidValue, LeaseNotFound, NotDone
from raftudp.feature_level import EXPLICIT_TTL, FIXED_EXPIRY
from raftudp.formats.wire.client_messages import LifetimeAnswer
from raftudp.limits import COUNTER_MAXIMUM, LEASE_MARGIN_US, RESERVED_PREFIX, TTL_MS_MINIMUM

_WRITING_METHODS: Final = frozenset({"compare_and_set"})
_USED_METHODS: Final = _WRITING_METHODS | {"get"}
_INTEGER: Final = re.compile(rb"\s*-?\d{1,4000}\s*")


class TtlNeeded(InvalidRequest):
    """The refusal of an increment without `ttl`, for a key that has its own time to live."""


async def count(
    state: ClientState,
    prefix: bytes,
    timeout: float | None,
    *,
    revision: int = 0,
    omits_own: Callable[[bytes], bool] = lambda _: False,
) -> int:
    """Count the keys with a prefix. The leader counts, and sends only raftudp's own keys.

    `revision` is that of a page that the caller has just read, or 0 for the current one.
    `omits_own` says whether one of raftudp's own keys is left out.
    """
    check_limits(ListKeys(prefix))
    entries = 0 if revision else None  # like a later page, which a compaction does not stop
    start, end = range_after(prefix, None)
    read = ReadRange(GetRange(start, end, limit=0), revision, entries)

    found = await calls.run(state, read, RangeKeys, timeout)
    if found.failure:
        raise error_of(found.failure)
    if not (prefix.startswith(RESERVED_PREFIX) or RESERVED_PREFIX.startswith(prefix)):
        return found.total

    # A range leaves out raftudp's own keys, but a list has them.
    list_own = ListKeys(max(prefix, RESERVED_PREFIX, key=len), revision=revision, keys_only=True)
    own = await calls.run(state, list_own, Listing, timeout)
    return found.total + sum(not omits_own(item.key) for item in own.items)


async def increment(
    client: ClientBase,
    key: str | bytes,
    by: int,
    ttl: float | timedelta | None,
    timeout: float | None,
) -> int:
    """Add to a counter, and return its new value."""
    if type(by) is not int:
        raise InvalidRequest(f"`by` is an integer, not {by!r}")
    ttl_ms = 0 if ttl is None else calls.checked_ms(ttl)

    state = state_of(client)
    began_s = state.waits.now_s()
    timeout_s = calls.call_timeout(timeout, state.timeout_s)
    is_overridden = overrides_any(client, _USED_METHODS)
    if state.own_locks.present_keys and not is_overridden:
        number = await _in_block(state, key, by, timeout_s)
        if number is not None:
            return number

    scope = ChangeScope(state)  # one for the command and the loop, which is its retry
    if abs(by) <= COUNTER_MAXIMUM and not is_overridden:
        name = calls.in_bytes(key)
        lease = new_lease_id() if ttl_ms else 0
        command = Increment(name, by, lease, ttl_ms)
        number = await scope.run(_by_command, state, command, timeout_s)
        if number is not None:
            return number

    timeout_s -= state.waits.now_s() - began_s
    call = ContendedCall(state, key, timeout_s, scope)
    return await call.run(partial(_attempt, client, key, by, ttl_ms))


async def _in_block(state: ClientState, key: str | bytes, by: int, timeout_s: float) -> int | None:
    """Add to the key of a `present` block, and return the new value. Returns None if the key has no
    open block or no lease; it is then unchanged.
    """
    present = present_key(state, key, timeout_s)
    if present is None:
        return None

    own = SharedIncrement(by)
    carried: list[SharedIncrement] = []
    attempt = partial(_attempt_in_block, present, key, own, carried)

    refusal = None
    try:
        present.increments.add(own)
        await ContendedCall(state, key, timeout_s).run(attempt)
    except NOT_EXECUTED as error:
        refusal = error
    except BaseException:
        for one in carried:
            one.settle(None)
        carried.clear()
        raise
    finally:
        present.increments.give_back(carried)
        is_unsent = present.increments.withdraw(own)

    if not is_unsent:
        return own.result()
    if refusal is not None:
        raise refusal
    return None


async def _attempt_in_block(
    present: PresentKey,
    key: str | bytes,
    own: SharedIncrement,
    carried: list[SharedIncrement],
    call: ContendedCall,
) -> Conflict | None:
    """Write `own` together with all waiting increments, unless another call has done that.

    `carried` has those that this call has taken and not settled. It keeps them through a conflict,
    so that they share its protection against a second execution after a recovery.
    """
    if own.is_settled:
        return None

    call.begin_request()
    item = await present.read()
    if not item.lease:
        return None
    number = _number_in(key, item.value)

    if not carried:
        carried += present.increments.take_all(own)
    if not carried:  # the call that carries `own` has stalled
        return CONFLICT

    call.begin_request()
    total = number + sum(one.by for one in carried)
    if not await present.compare_and_set(item.value, b"%d" % total):
        return CONFLICT

    for one in carried:
        number += one.by
        one.settle(number)
    carried.clear()
    return None


def _number_in(key: str | bytes, value: bytes) -> int:
    """The number that is the value of a counter. Raises InvalidValue."""
    if not _INTEGER.fullmatch(value):
        text = f"not done: the value of {key!r} is not an integer. Write one, or delete the key"
        raise InvalidValue(text, calls.in_bytes(key))
    return int(value)


async def _by_command(state: ClientState, command: Increment, timeout_s: float) -> int | None:
    """Run the `Increment` command, and return the new value. Returns None if the command can't be
    used; the key is then unchanged.
    """
    outcome = await state.result_of(command, timeout_s)
    receipt = calls.value_or_raise(outcome, Executed).receipt
    if receipt.failure is Failure.FORGOTTEN:
        raise error_of(receipt.failure)
    if receipt.failure is Failure.DIFFERENT and receipt.numbers == (NEEDS_TTL,):
        raise _ttl_needed(command.key)
    return None if receipt.failure else from_receipt(receipt.numbers[0])


async def _attempt(
    client: ClientBase, key: str | bytes, by: int, ttl_ms: int, call: ContendedCall
) -> int | Conflict:
    """Read the counter, and write it unless it has changed."""
    state = state_of(client)
    with read_for_write(keeps_expiry=True):
        item = await awaited(client.get(key, timeout=call.begin_request()))

    before = None if item is None else item.value
    number = by if before is None else _number_in(key, before) + by
    lease_ms = await _new_lease_ms(state, item, ttl_ms, call)

    # A write of the same value may bring another expiry, which the new lease must not replace. An
    # override gets the value all the same, because it may not expect a revision.
    expected: bytes | int | None = before
    if lease_ms and item is not None and not overrides_any(client, _WRITING_METHODS):
        expected = item.revision

    write = partial(client.compare_and_set, key, expected, b"%d" % number)
    if not lease_ms:
        swapped = await awaited(write(keep_lease=True, timeout=call.begin_request()))
        return number if swapped else CONFLICT

    lease = new_lease_id()
    await state.keyspace.execute(GrantLease(lease, lease_ms), call.begin_request())
    try:
        swapped = await awaited(write(lease=lease, timeout=call.begin_request()))
        if swapped:
            return number
    except LeaseNotFound:  # it has expired already
        return CONFLICT
    except NotDone:  # in a full store, unused leases would take the reserve of workers
        await _revoke(state, lease, call)
        raise
    await _revoke(state, lease, call)
    return CONFLICT


async def _new_lease_ms(
    state: ClientState, item: Item | None, ttl_ms: int, call: ContendedCall
) -> int:
    """Return the time to live, in milliseconds, of the lease that the key needs to expire as it
    would after the `Increment` command. Returns 0 if a write with `keep_lease` achieves that.

    Such a write restarts a time to live that `put` has set. So that key gets a lease for its
    remaining time. Raises TtlNeeded where the command refuses the key.
    """
    if item is None:
        return ttl_ms
    if item.lease:
        return 0

    found = await calls.run(state, calls.lifetime(item.key), LifetimeAnswer, call.begin_request())
    if found.left_us is None:
        return ttl_ms
    if not ttl_ms and found.level >= EXPLICIT_TTL:
        raise _ttl_needed(item.key)
    if found.is_window:
        return 0
    if not ttl_ms and found.level < FIXED_EXPIRY:
        return 0  # the command restarts the time too

    left_ms = (found.left_us - LEASE_MARGIN_US) // 1_000
    return max(left_ms, TTL_MS_MINIMUM)


def _ttl_needed(key: bytes) -> TtlNeeded:
    name = key.decode(errors="backslashreplace")
    return TtlNeeded(
        f"not done: {name!r} has a time to live, and an increment without `ttl` would create a"
        " permanent key after the expiry. Add `ttl=SECONDS`, which does not move the present expiry"
    )


async def _revoke(state: ClientState, lease: int, call: ContendedCall) -> None:
    with suppress(ClientError):  # then it expires
        await state.keyspace.execute(RevokeLease(lease), call.begin_request())
