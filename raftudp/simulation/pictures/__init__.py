"""Records scripted scenes and random runs for `raftudp.timeline`. Recording does not affect the
simulation.
"""
