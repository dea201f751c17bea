"""The protocol of one client, without I/O: finds the leader, sends and repeats requests."""
