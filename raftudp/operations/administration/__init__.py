"""Administration of a cluster by a client process: create, recover, back up and restore it."""
