"""Boundary cases of the switch of a restore, and its estimates."""

import pytest

from raftudp.core.store import commands as c
from raftudp.core.store.commands import Outcome
from raftudp.core.store.keys import commands as k
from raftudp.core.store.keys.revisions import STEP
from raftudp.core.store.login_record import LoginRecord, encode_logins
from raftudp.core.store.restores.commands import Keeping, Source
from raftudp.core.store.restores.dropped import DroppedData
from raftudp.core.store.restores.switch import work_of_switch
from raftudp.core.store.work import CHANGE_WORK
from raftudp.limits import (
    KEY_MEMORY_BYTES,
    LOGIN_RECORD_PREFIX,
    RESERVED_PREFIX,
    TOKEN_RECORD_PREFIX,
)
from tests.core.store.applying import apply
from tests.core.store.pending_restores import LIVE, lease, pending, switched
from tests.core.store.restoring import BEGIN, SWITCH, block, run, state_with


def timed(key: bytes) -> c.PutWithTtl:
    return c.PutWithTtl(key, b"", 5_000, None, None)


@pytest.mark.parametrize("source", Source)
def test_a_store_with_tokens_is_empty_only_for_etcd(source: Source) -> None:
    """Other restores would replace the tokens."""
    state = state_with(c.Put(TOKEN_RECORD_PREFIX + b"a", b"1"))
    outcomes = run(state, BEGIN._replace(source=source, expects_empty=True))
    assert outcomes == [Outcome.DONE if source is Source.ETCD else Outcome.DIFFERENT]


def test_a_key_that_gains_or_loses_its_time_to_live_has_changed() -> None:
    """It gets a new revision, although its value is the same."""
    saved = [timed(b"a"), c.Put(b"b", b""), timed(b"c")]
    state = pending(saved, [c.Put(b"a", b""), timed(b"b"), timed(b"c")])
    switched(state)
    assert [item.revision == state.revision for item in state.store.items()] == [True, True, False]


@pytest.mark.parametrize("kept", [b"a", b"b", b"c"])
def test_a_kept_prefix_is_left_out_anywhere_in_a_slice(kept: bytes) -> None:
    """Its key was deleted after the backup, and stays absent."""
    keys = [b"a", b"b", b"c"]
    state = pending([c.Put(key, b"") for key in keys], [], Keeping(prefixes=(kept,)))
    assert set(switched(state)) == set(keys) - {kept}


def test_the_lowest_reserved_key_is_treated_as_reserved() -> None:
    """With a time to live, it is not restored."""
    assert not switched(pending([timed(RESERVED_PREFIX)], []))


def test_merged_logins_have_no_lease() -> None:
    """Its end would make the logins valid again."""
    key = LOGIN_RECORD_PREFIX + b"a"
    saved, present, both = (encode_logins(LoginRecord({}, one)) for one in ((1,), (2,), (1, 2)))
    state = pending([c.Put(key, saved)], [c.Put(key, present)])
    assert switched(state) == {key: both} and state.get(key).lease == 0


@pytest.mark.parametrize("lead", [-1, 0])
def test_the_same_cluster_advances_only_if_it_is_behind_its_backup(lead: int) -> None:
    """Its revisions have an offset from an earlier advance."""
    state = state_with(k.AdvanceRevision(10**9))
    of_switch = state.revision + 3
    begin = BEGIN._replace(source=Source.SAME_CLUSTER, revision=of_switch + lead)
    run(state, begin, block(0, b"a"), SWITCH)
    assert (state.revision == of_switch) == (lead < 0)


def test_a_recovery_advances_as_far_as_a_switch_at_that_time() -> None:
    """The steps for its own epoch are not added to those of the switch."""
    clock = 10**12
    begin = BEGIN._replace(epoch=5)
    lost = state_with(begin, block(0, b"a"), SWITCH._replace(clock_revision=clock))
    survivor = state_with(begin)
    apply(survivor, c.Command(bytes(16), 0, 0, 0, k.AdvanceEpoch(clock + 2 * STEP, 2)))
    assert survivor.revision == lost.revision


def test_the_estimate_of_a_switch_counts_what_stays() -> None:
    """A living lease and each of its keys are one change."""
    states = [pending([], lease(7, b"a", b"b"), keeping) for keeping in (Keeping(), LIVE)]
    without, with_leases = (work_of_switch(state.store, state.restore) for state in states)
    assert with_leases - without == 3 * CHANGE_WORK


def test_blocks_are_counted_and_freed() -> None:
    """Each step reports work, because its caller stops at a step without any."""
    keys = [b"%03d" % number for number in range(200)]
    restore = state_with(BEGIN, block(0, *keys)).restore
    assert restore.memory_bytes == sum(len(key + b"saved") + KEY_MEMORY_BYTES for key in keys)
    dropped = DroppedData()
    dropped.add(restore)
    assert all(0 < dropped.free_some() < len(keys) for _ in range(2))
    assert not dropped.has_work and not dropped.free_some()
