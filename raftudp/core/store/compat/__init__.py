"""Applies the log entries of earlier releases. See raftudp/compat/README.md#old-data."""
