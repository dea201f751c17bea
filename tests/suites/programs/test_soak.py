"""Real programs keep their promises under faults and administration. See soak/README.md."""

import math
import os
from contextlib import ExitStack
from pathlib import Path
from unittest.mock import Mock

import pytest
from hpack import Encoder

from raftudp.gateways.etcd.protocol.messages import pb
from tests.gateways.etcd.raw_http2 import DATA, END_HEADERS, HEADERS, PREFACE, frame
from tests.suites.integration.etcd.servers import program as require
from tests.suites.integration.released_version import NEW
from tests.suites.programs.soak.etcdctl import EtcdctlElect, EtcdctlLock, ReleasedLock
from tests.suites.programs.soak.http_lock import HttpLock
from tests.suites.programs.soak.installation import Installation
from tests.suites.programs.soak.lease_relay import KEEP_ALIVE, RenewalReader
from tests.suites.programs.soak.locks import (
    SHORT,
    ContendedLock,
    ExpiringLock,
    Grant,
    Hold,
    HoldLost,
    broken_promise,
    conflict,
)
from tests.suites.programs.soak.patroni import Patroni
from tests.suites.programs.soak.program import Program
from tests.suites.programs.soak.python_lock import PythonLease, PythonLock
from tests.suites.programs.soak.python_queue import PythonQueue
from tests.suites.programs.soak.schedule import Schedule
from tests.suites.released.sources import PREVIOUS

pytestmark = [pytest.mark.release, pytest.mark.usefixtures("real_commands")]

SEED = int(os.environ.get("RAFTUDP_TEST_SEED", "1"))
SECONDS = int(os.environ.get("RAFTUDP_TEST_SECONDS", "0"))
RELEASE = os.environ.get("RAFTUDP_TEST_RELEASE", NEW)


def programs_on(installation: Installation) -> list[Program]:
    locks = {
        "etcdctl lock": [EtcdctlLock(installation, name) for name in "abc"],
        "etcdctl elect": [EtcdctlElect(installation, name) for name in "abc"],
        "raftudp's lock": [
            PythonLock(installation, "Python a"),
            PythonLock(installation, "Python b"),
            HttpLock(installation, "HTTP"),
        ],
    }
    expiring = {
        "expiring etcdctl lock": [EtcdctlLock(installation, name, SHORT) for name in "ab"],
        "expiring lease": [PythonLease(installation, name, SHORT) for name in "ab"],
        "expiring lock": [
            PythonLock(installation, "Python", SHORT),
            HttpLock(installation, "HTTP", SHORT),
        ],
    }
    return [
        Patroni(installation),
        ReleasedLock(installation),
        PythonQueue(installation, SEED),
        *(ContendedLock(installation, name, each, SEED) for name, each in locks.items()),
        *(ExpiringLock(installation, name, each, SEED) for name, each in expiring.items()),
    ]


@pytest.mark.timeout(SECONDS + 1_200)
def test_programs_keep_their_promises(tmp_path: Path) -> None:
    """No promise is broken, and each program makes progress after each step."""
    require("etcdctl")
    require("postgres")
    installation = Installation(tmp_path, PREVIOUS if RELEASE == NEW else RELEASE)
    report = installation.report
    programs = programs_on(installation)
    report.show(f"seed {SEED}, {SECONDS} s, version {RELEASE}, logs in {tmp_path}")
    with installation.running(), ExitStack() as stack:
        for program in programs:
            stack.enter_context(program.running())
        try:
            Schedule(installation, programs, RELEASE, SEED).run(SECONDS)
        except Exception as error:
            report.violation(f"the run can't continue: {error!r}")
            report.show_counts()
            raise
    assert not report.violations


@pytest.mark.parametrize(
    ("second", "expected"),
    [
        (Hold("b", 8, began=7, guaranteed_until=20), "two holders for 3.0 s"),
        (Hold("b", 7, began=16, guaranteed_until=20), "the fencing number did not rise"),
        (Hold("b", 8, began=11, guaranteed_until=20), None),
        (Hold("b", 6, began=7, guaranteed_until=0), None),
    ],
)
def test_only_guaranteed_holds_conflict(second: Hold, expected: str | None) -> None:
    """A holder that acts late, after its lease may have expired, breaks no promise."""
    first = Hold("a", 7, began=1, guaranteed_until=10, released=15)
    assert conflict(first, second) == conflict(second, first) == expected


@pytest.mark.parametrize(("ended", "is_broken"), [(5, True), (8.9, True), (9, False)])
def test_a_hold_lasts_as_long_as_promised(ended: float, is_broken: bool) -> None:
    """An early end shows if the holder is told of it, or if another contender gets the lock."""
    told = Hold("a", 7, began=1, guaranteed_until=9, released=12, lost=ended)
    assert bool(broken_promise(told, [])) == is_broken
    silent = Hold("a", 7, began=1, guaranteed_until=9, released=12)
    successor = Hold("b", 8, began=ended, guaranteed_until=20, released=11)
    assert bool(broken_promise(silent, [successor])) == is_broken


def test_a_lock_that_is_lost_before_its_first_renewal_is_a_violation() -> None:
    installation = Mock()
    contender = Mock()
    contender.take.return_value = Grant(7, guaranteed_until=math.inf)
    contender.guaranteed_until.side_effect = HoldLost
    lock = ContendedLock(installation, "lock", [contender], SEED)
    lock.stopping.set()
    lock._attempt(contender)
    assert "too early" in installation.report.violation.call_args.args[0]


def test_a_renewal_of_etcdctl_counts_from_its_own_request() -> None:
    """A later request without an answer promises nothing. TCP may cut the data anywhere."""

    def data(message: bytes) -> bytes:
        return frame(DATA, 0, 1, len(message).to_bytes(5) + message)

    reader = RenewalReader()
    for byte in PREFACE + frame(HEADERS, END_HEADERS, 1, Encoder().encode([KEEP_ALIVE])):
        reader.read_requests(bytes([byte]), 0)
    for now in (1, 2, 3):
        reader.read_requests(data(pb.LeaseKeepAliveRequest(ID=7).SerializeToString()), now)
    for ttl_s, asked in ((4, 1), (4, 2), (0, None)):
        answer = data(pb.LeaseKeepAliveResponse(ID=7, TTL=ttl_s).SerializeToString())
        read = [one for byte in answer for one in reader.read_answers(bytes([byte]))]
        assert read == [(7, asked)]
