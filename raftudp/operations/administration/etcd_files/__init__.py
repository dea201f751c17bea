"""Reads etcd's snapshots. See raftudp/administration/README.md#etcds-snapshots."""
