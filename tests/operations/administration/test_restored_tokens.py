"""Tokens in a restore: their lines in the preview, and those that `--keep` selects."""

from __future__ import annotations

import pytest

from raftudp.core.store.keys.slices import RecordsSlice
from raftudp.limits import TOKEN_RECORD_PREFIX
from raftudp.operations.administration.restored_tokens import TokenChanges, with_kept_tokens


def test_each_kind_of_change_has_its_consequence() -> None:
    changes = TokenChanges()
    changes.added.append(b"a")
    changes.deleted.extend([b"b", b"c"])
    added, deleted, _advice = changes.lines(is_in_use=True)
    assert added == "- add 1 token or user: a. It can sign in again."
    assert deleted == "- delete 2 tokens or users: b, c. Each can't sign in any more."
    assert changes.lines(is_in_use=False)[0] == "- add 1 token or user: a"


@pytest.mark.parametrize("slice_length", [1, 2, 5])
def test_the_other_tokens_are_restored_in_order_if_one_is_kept(slice_length: int) -> None:
    first, kept, last = (TOKEN_RECORD_PREFIX + name for name in (b"a", b"b", b"c"))
    keys = [b"data", first, kept, last, b"z"]
    parts = [keys[start : start + slice_length] for start in range(0, len(keys), slice_length)]
    saved = [RecordsSlice(part, [b"saved"] * len(part)) for part in parts]

    sent = with_kept_tokens(saved, (kept,), {kept: b"present"})

    pairs = [pair for one in sent for pair in zip(one.keys, one.records, strict=True)]
    assert pairs == [(key, b"present" if key == kept else b"saved") for key in keys]
