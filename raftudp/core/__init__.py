"""The algorithms: Raft, the store, congestion control, and users' state machines."""
