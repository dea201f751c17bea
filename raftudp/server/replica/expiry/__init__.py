"""On the leader: renews and ends times to live and leases."""
