"""Only a few paths of one uplink start at a time."""

from raftudp.core.congestion.path import Path
from raftudp.core.congestion.shared_uplink import STARTING_MAXIMUM, TURN_US, SharedUplink
from tests.core.congestion.streams import DATAGRAM_BYTES


def test_silent_receivers_do_not_keep_their_places() -> None:
    """The earliest one loses it to a path that waits, and must wait itself then."""
    uplink = SharedUplink()
    waiting = Path(DATAGRAM_BYTES)
    silent = [Path(DATAGRAM_BYTES) for _ in range(STARTING_MAXIMUM)]
    assert all(uplink.try_admit(path, now_us) for now_us, path in enumerate(silent))
    assert not uplink.try_admit(waiting, TURN_US - 1)
    assert uplink.try_admit(waiting, TURN_US)
    assert [path for path in silent if not uplink.try_admit(path, TURN_US)] == silent[:1]
