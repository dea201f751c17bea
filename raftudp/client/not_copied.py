"""Prevents the copying and pickling of objects that use a client's connection."""

from typing import NoReturn, SupportsIndex


class NotCopied:
    """Base class of objects that use a client's connection."""

    def __reduce_ex__(self, _protocol: SupportsIndex) -> NoReturn:
        """Raise TypeError. `copy` and `pickle` call this method."""
        raise TypeError(
            f"a {type(self).__name__} can't be copied or pickled: it uses a connection of this"
            " process. Create a client in each process that needs one, and share it between threads"
        )
