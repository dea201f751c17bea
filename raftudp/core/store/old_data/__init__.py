"""Applies the log entries of earlier releases. See raftudp/common/old_data/README.md."""
