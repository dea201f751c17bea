"""Excludes a dict that has only bytes from garbage collection.

A full collection visits all dicts that it tracks, with all that they have. It would block a replica
with a million keys for about 100 ms.
"""

import ctypes

_untrack = ctypes.pythonapi.PyObject_GC_UnTrack
_untrack.argtypes = [ctypes.py_object]
_untrack.restype = None


def untracked(block: dict[bytes, bytes]) -> dict[bytes, bytes]:
    """Exclude the dict `block` from garbage collection, and return it."""
    _untrack(block)
    return block
