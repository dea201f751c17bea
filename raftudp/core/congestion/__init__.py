"""Congestion control and loss detection for all senders. See raftudp/core/congestion/README.md."""
