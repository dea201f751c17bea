"""Which run of `raftudp up` a client follows."""

import os
from pathlib import Path

import pytest

from raftudp.client.connection.followed_up import FollowedUp
from raftudp.common.connection import ConnectionSettings, recorded

SERVERS = "127.0.0.1:7000"


@pytest.mark.parametrize(
    ("is_old_kept", "created_s", "is_followed"),
    [(False, 200, True), (False, 50, False), (True, 200, False)],
    ids=["a restart", "the data of another project", "--data-directory was forgotten"],
)
def test_only_a_new_cluster_replaces_one_that_is_gone(
    tmp_path: Path, is_old_kept: bool, created_s: int, is_followed: bool
) -> None:
    old = tmp_path / "old"
    new = tmp_path / "new"
    for key_file, time_s in ((old, 100), (new, created_s)):
        key_file.touch()
        os.utime(key_file, (time_s, time_s))
    followed = FollowedUp(ConnectionSettings(SERVERS, str(old), None))
    if not is_old_kept:
        old.unlink()
    switches: list[ConnectionSettings] = []
    with recorded(SERVERS, new, tmp_path / "marker"):
        followed.follow(switches.append)
    assert bool(switches) is is_followed
