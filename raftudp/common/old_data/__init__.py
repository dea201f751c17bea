"""The levels, limits and formats of old data. See raftudp/common/old_data/README.md."""
