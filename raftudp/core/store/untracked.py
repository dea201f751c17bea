"""Excludes a dict that has only bytes from garbage collection.

A full collection visits all dicts that it tracks, with all that they have. It would block a replica
with a million keys for about 100 ms. Python before 3.14 tracks no dict whose keys and values are
simple objects. Later versions track every dict.
"""

import sys


def untracked(block: dict[bytes, bytes]) -> dict[bytes, bytes]:
    """Exclude the dict `block` from garbage collection, and return it."""
    if sys.version_info >= (3, 14):
        _untrack(block)
    return block


if sys.version_info >= (3, 14):
    import ctypes

    _untrack = ctypes.pythonapi.PyObject_GC_UnTrack
    _untrack.argtypes = [ctypes.py_object]
    _untrack.restype = None
