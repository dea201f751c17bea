"""The code behind `raftudp logs`."""
