"""The data directory, with a segmented log and snapshots. See raftudp/disk/README.md."""
