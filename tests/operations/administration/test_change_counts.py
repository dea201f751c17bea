"""The counts in previews."""

import pytest

from raftudp.operations.administration.change_counts import ChangeCount


def numbered(prefix: str, count: int) -> list[bytes]:
    return [f"{prefix}{number:04}".encode() for number in range(count)]


@pytest.mark.parametrize("step", [1, 7, 10_000])
@pytest.mark.parametrize(
    ("keys", "names"),
    [
        (numbered("aaa/", 300) + numbered("orders:", 40), "aaa/ (300), orders: (40)"),
        (numbered("/r/a/x/", 9) + numbered("/r/b/", 2) + [b"/r/c"], "/r/a/ (9), /r/b/ (2), /r/c"),
        (numbered("a/", 6), "a/0000, a/0001, a/0002, a/0003, a/0004, and 1 more below a/"),
        (numbered("a", 6), "a0000, a0001, a0002, a0003, a0004, and 1 more"),
        (
            numbered("", 2_000) + numbered("orders/", 40) + numbered("z", 3_000),
            "orders/ (40), 0000, 0001, 0002, 0003, 0004, and 4995 more",
        ),
    ],
    ids=["folders", "one folder has all", "one folder", "no folders", "many groups"],
)
def test_keys_are_counted_by_their_first_part(keys: list[bytes], names: str, step: int) -> None:
    count = ChangeCount("delete")
    for start in range(0, len(keys), step):
        count.add_all(keys[start : start + step])
    assert str(count) == f"delete {len(keys)} keys: {names}"
