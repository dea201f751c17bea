"""The messages of clients up to 0.6.0. See raftudp/replica/compat/README.md."""
