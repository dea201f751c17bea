"""Translates the requests and answers of clients up to 0.6.0. See
raftudp/server/replica/compat/README.md."""
