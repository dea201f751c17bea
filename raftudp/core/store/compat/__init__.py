"""Applies the log entries of earlier releases. See raftudp/common/compat/README.md#old-data."""
