"""Delays and duplicates answers, so that they arrive when a client could mistake them for the
answer to its next request. Also makes replicas forget receipts (the stored results of commands).

Ordinary runs hardly cover these cases. The network's duplicates rarely arrive while the client's
next request is its only pending one, and no run is long enough for a replica to forget a receipt.
"""

from enum import Enum, auto
from random import Random
from typing import Final

from raftudp.formats.wire.client_messages import Called, CalledBatch, ReadAnswer, WriteAnswer
from raftudp.simulation.network.transport import AnswerPacket
from raftudp.simulation.servers.pods import Pods

FAULTY_SHARE: Final = 0.2
"""The probability that the answer to a read or write gets a fault."""


class AnswerFault(Enum):
    """What happens to an answer."""

    LATE = auto()
    """It arrives only after its client has begun another operation."""
    REPEATED = auto()
    """It arrives now, and again later."""
    FORGOTTEN = auto()
    """It arrives late, and the replicas forget its receipt."""


class AnswerFaults:
    """Holds back or copies some answers, for delivery after their client has begun another
    operation.
    """

    def __init__(self, random: Random, pods: Pods) -> None:
        self._random = random
        self._pods = pods
        self._kept: dict[bytes, list[AnswerPacket]] = {}
        """The answers that will be delivered late or a second time, by the ID of the client's
        process.
        """
        self._is_active = False

    def start(self) -> None:
        """Give some answers a fault, until `stop`."""
        self._is_active = True

    def stop(self) -> None:
        """Let all further answers pass."""
        self._is_active = False

    def lets_pass(self, packet: AnswerPacket) -> bool:
        """Choose at random whether an answer gets a fault, and return whether the client receives
        the answer now. Otherwise the client must repeat its request.
        """
        answer = packet.answer
        is_result = isinstance(answer, Called | CalledBatch | ReadAnswer | WriteAnswer)
        if not (self._is_active and is_result and self._random.random() < FAULTY_SHARE):
            return True

        kind = self._random.choice(tuple(AnswerFault))
        self._kept.setdefault(packet.receiver, []).append(packet)
        if kind is AnswerFault.FORGOTTEN:
            answers = answer.answers if isinstance(answer, CalledBatch) else (answer,)
            for one in answers:
                if isinstance(one, Called):
                    self._forget_receipt(one)

        return kind is AnswerFault.REPEATED

    def take_kept(self, process: bytes) -> list[AnswerPacket]:
        """Remove and return the delayed and duplicated answers for the client with this process
        ID.
        """
        return self._kept.pop(process, [])

    def _forget_receipt(self, answer: Called) -> None:
        """Make all replicas forget the stored result (receipt) of the command that `answer` belongs
        to. Real replicas forget it after many other commands, or when they load a snapshot.
        """
        for process in self._pods.running():
            machine = process.state_machine
            sessions = machine.copy_sessions(is_shallow=True)
            if session := sessions.by_client.get(answer.client_id):
                for sequence, _, index in session.sorted_results():
                    if sequence == answer.sequence:
                        machine.keyspace._receipts.pop(index, None)
