"""The lines about tokens in the preview of a restore."""

from __future__ import annotations

from raftudp.operations.administration.restored_tokens import TokenChanges


def test_each_kind_of_change_has_its_consequence() -> None:
    changes = TokenChanges()
    changes.added.append(b"a")
    changes.deleted.extend([b"b", b"c"])
    added, deleted, _advice = changes.lines(is_in_use=True)
    assert added == "- add 1 token or user: a. It can sign in again."
    assert deleted == "- delete 2 tokens or users: b, c. Each can't sign in any more."
    assert changes.lines(is_in_use=False)[0] == "- add 1 token or user: a"
