"""Records scenes and runs for `raftudp.timeline`. Nothing here changes what happens in them."""
