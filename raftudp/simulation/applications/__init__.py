"""Programs that use the real `AsyncClient` in a simulated cluster. See
raftudp/simulation/applications/README.md.
"""
