apiVersion: v2
name: raftudp
description: A replicated key/value store. A pod that lost its data gets it back by itself.
type: application
version: 0.15.0
appVersion: 0.15.0
kubeVersion: ">=1.20.0-0"
keywords: [key-value, raft, locks, leader-election]
annotations:
  # The oldest release whose running replicas can be upgraded. deployCluster.sh reads it too.
  raftudp/upgrades-from: 0.11.0
