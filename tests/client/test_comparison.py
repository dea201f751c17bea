"""Comparing replicas, without real ones: which index the client asks for, and what the answers
mean.
"""

import pytest

from raftudp.client.inspection.comparison import Comparison, ComparisonProgress
from raftudp.client.results import ServerReport
from raftudp.errors import NoAnswer
from raftudp.formats.wire.admin_messages import DigestAnswer
from tests.in_memory_cluster import CLUSTER
from tests.shell.clusters import ADDRESSES, status_of, three_replicas

SERVERS = list(ADDRESSES.values())
REPORTS = status_of(three_replicas())
TIMEOUT_US = 10_000_000
GOOD = b"\1" * 32
BAD = b"\2" * 32


def begin(reports: list[ServerReport] | None = None) -> ComparisonProgress:
    return ComparisonProgress(reports or REPORTS, 0, TIMEOUT_US)


def with_last(**fields: object) -> list[ServerReport]:
    """The reports, with other fields in the status of ss-2."""
    *others, last = REPORTS
    return [*others, last._replace(answer=last.answer._replace(**fields))]


def answers(*told: tuple[int, bool, bytes]) -> dict[str, DigestAnswer]:
    """For each server: the index that it has applied, whether to ask again, and the digest."""
    return {
        server: DigestAnswer(1, applied, expected, digest, 3)
        for server, (applied, expected, digest) in zip(SERVERS, told, strict=True)
    }


def asked(progress: ComparisonProgress) -> dict[str, int]:
    return {question.server: question.message.index for question, _ in progress.questions()}


@pytest.mark.parametrize(
    ("digests", "equal", "different"),
    [
        ((GOOD, GOOD, GOOD), True, ()),
        ((GOOD, BAD, GOOD), False, ("ss-1",)),
        ((GOOD, BAD, b"\3" * 32), False, ("ss-0", "ss-1", "ss-2")),
    ],
)
def test_digests(digests: tuple[bytes, ...], equal: bool, different: tuple[str, ...]) -> None:
    """Those that differ from the majority are named."""
    progress = begin()
    assert asked(progress) == dict.fromkeys(SERVERS, 4)
    found = progress.receive(answers(*((4, True, digest) for digest in digests)), 1)
    assert isinstance(found, Comparison)
    assert (found.equal, found.index, found.different) == (equal, 4, different)
    assert found.servers[1][2:] == (digests[1].hex(), 3, None)


def test_a_cluster_with_writes() -> None:
    """The replicas are past the index. Later ones are asked for, further ahead each time, until
    all replicas reach it. If the writes stop, it is the last one again.
    """
    progress = begin()
    assert progress.receive(answers((9, False, b""), (4, True, b""), (4, True, GOOD)), 1) is None
    assert asked(progress) == {SERVERS[0]: 4, SERVERS[1]: 4}, "a digest is being computed"
    assert progress.receive(answers((9, False, b""), (9, True, GOOD), (4, True, GOOD)), 1) is None
    assert asked(progress) == dict.fromkeys(SERVERS, 9 + 16)
    assert progress.receive(answers((40, False, b""), (20, True, b""), (30, False, b"")), 2) is None
    assert asked(progress) == dict.fromkeys(SERVERS, 40 + 64)
    waiting = answers((41, True, b""), (41, True, b""), (41, True, b""))
    assert progress.receive(waiting, 500_001) is None
    assert asked(progress) == dict.fromkeys(SERVERS, 104)
    assert progress.receive(waiting, 500_002) is None
    assert asked(progress) == dict.fromkeys(SERVERS, 41)
    found = progress.receive(answers(*[(41, True, GOOD)] * 3), 500_003)
    assert found is not None and found.equal


def test_servers_that_can_not_be_compared() -> None:
    """The others are compared. One has stopped answering, and a removed server doesn't count."""
    reports = status_of(three_replicas(emptied={"ss-2"}))
    progress = begin(reports)
    silence = NoAnswer("no", "silent")
    found = progress.receive(
        {SERVERS[0]: answers(*[(4, True, GOOD)] * 3)[SERVERS[0]], SERVERS[1]: silence}, 1
    )
    assert found is not None
    assert (found.equal, found.different) == (None, ())
    assert [server.error for server in found.servers] == [
        None,
        "stopped answering: it is overloaded, or has ended",
        "is empty",
    ]
    progress = begin(with_last(is_dismissed=True))
    assert list(asked(progress)) == SERVERS[:2]


def test_a_server_that_is_behind() -> None:
    """The comparison waits for it until the time is up, but for a digest that is being computed
    without a limit.
    """
    progress = begin()
    late = answers((4, True, GOOD), (3, True, b""), (4, True, b""))
    assert progress.receive(late, TIMEOUT_US) is None
    assert list(asked(progress)) == SERVERS[1:]
    late = answers((4, True, GOOD), (3, True, b""), (4, True, GOOD))
    assert progress.receive(late, TIMEOUT_US - 1) is None
    found = progress.receive(late, TIMEOUT_US)
    assert found is not None and found.equal is None
    assert found.servers[1].error == "is behind: it has applied index 3, not 4"


def test_a_server_that_ends_meanwhile() -> None:
    """Its version can't be the reason."""
    progress = begin()
    computing = answers((4, True, b""), (4, True, GOOD), (4, True, GOOD))
    assert progress.receive(computing, 1) is None
    found = progress.receive({SERVERS[0]: NoAnswer("no", "silent")}, 2)
    assert found is not None and found.equal is None
    assert found.servers[0].error == "stopped answering: it is overloaded, or has ended"


def test_no_server_has_data() -> None:
    """There is nothing to compare."""
    with pytest.raises(NoAnswer, match="no server that has data answers; 'why' shows"):
        begin([report._replace(answer=None) for report in REPORTS])


def test_a_server_of_another_cluster_is_not_compared() -> None:
    """The same index means other data there."""
    progress = begin(with_last(cluster=CLUSTER._replace(epoch=0)))
    assert list(asked(progress)) == SERVERS[:2]
    found = progress.receive(answers(*[(4, True, GOOD)] * 3), 1)
    assert found is not None and found.equal is None
    assert "older recovery epoch" in found.servers[2].error


def test_each_digest_must_come_from_the_replica_that_reported_its_status() -> None:
    assert [question.server.name for question, _ in begin().questions()] == list(ADDRESSES)
