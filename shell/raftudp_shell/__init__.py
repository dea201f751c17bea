"""The interactive shell for a raftudp cluster, built on the client library."""
