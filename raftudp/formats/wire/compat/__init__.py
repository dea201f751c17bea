"""The messages of clients up to 0.6.0. See raftudp/server/replica/compat/README.md."""
