"""Tests of `raftudp setup`."""
