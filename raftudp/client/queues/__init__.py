"""The job queue. See raftudp/client/README.md#queues."""
