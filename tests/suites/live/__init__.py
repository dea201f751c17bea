"""Real replicas in network namespaces, with faults.

The results that their clients saw are checked.
"""
