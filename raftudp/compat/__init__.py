"""All that exists only for earlier releases. See raftudp/compat/README.md."""
