"""The versions, levels, limits and formats of earlier releases. See
raftudp/common/compat/README.md.
"""
