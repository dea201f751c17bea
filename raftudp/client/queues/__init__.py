"""The job queue. See raftudp/client/queues/README.md."""
