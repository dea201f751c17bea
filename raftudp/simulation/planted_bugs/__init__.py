"""How a bug is planted, and the bugs that `raftudp simulate --plant` shows."""
