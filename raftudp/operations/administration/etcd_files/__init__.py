"""Reads etcd's snapshots. See raftudp/operations/administration/README.md#etcds-snapshots."""
