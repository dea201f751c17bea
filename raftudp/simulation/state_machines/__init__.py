"""Tests a user's own state machine: `raftudp simulate --machine`."""
