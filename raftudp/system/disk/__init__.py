"""The data directory, with a segmented log and snapshots. See raftudp/system/disk/README.md."""
