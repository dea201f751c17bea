"""Clusters on this machine: `LocalCluster`, its processes, and the directories of `raftudp up`."""
