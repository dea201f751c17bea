"""Loads the code that each call needs, for commands that import lazily."""


def preload() -> None:
    """Load the modules that only sending a request or receiving an answer would load, because their
    imports would use up the timeout of the first call. Without lazy imports, they are loaded
    already.
    """
    # An import in a function is never lazy.
    import heapq  # noqa: F401  # it is only loaded

    import cbor2  # noqa: F401  # it is only loaded
    import msgspec.structs  # noqa: F401  # it is only loaded

    import raftudp.client.same_replica
    import raftudp.client.session.request_table
    import raftudp.common.tuples
    import raftudp.formats.encoding.cbor
    import raftudp.formats.wire.all_decoders
    import raftudp.formats.wire.batches
    import raftudp.formats.wire.replay_window  # noqa: F401  # it is only loaded
