"""Defines `raftudp.DELETE`, which a callback of `update` returns to delete the key."""

from enum import Enum
from typing import Final


class Deletion(Enum):
    """The type of `raftudp.DELETE`, which a callback of `update` returns to delete the key."""

    DELETE = "DELETE"


DELETE: Final = Deletion.DELETE
