"""A user's own state machine for the simulator."""

from random import Random

from raftudp import Rejected


class Counter:
    """Adds numbers. 7 is refused."""

    version = 1

    def __init__(self) -> None:
        self.total = 0

    def apply(self, command: bytes) -> bytes:
        """Add a number."""
        if command == b"7":
            raise Rejected("not 7")
        self.total += int(command)
        return b"%d" % self.total

    def read(self, query: bytes) -> bytes:
        """The total."""
        return query + b"%d" % self.total

    def save(self) -> bytes:
        """The total."""
        return b"%d" % self.total

    def load(self, data: bytes) -> None:
        """Take a total."""
        self.total = int(data)

    @staticmethod
    def random_command(random: Random) -> bytes:
        """A small number."""
        return b"%d" % random.randrange(10)

    @staticmethod
    def random_query(random: Random) -> bytes:
        """A letter."""
        return random.choice([b"a", b"b"])
