# Without Helm: for the gateway and for etcd's API, if they have two or more pods. Evicts one pod at a
# time. Before Kubernetes 1.27, remove unhealthyPodEvictionPolicy. For 1.20, also write policy/v1beta1.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: raftudp-http
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app: raftudp-http
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: raftudp-etcd
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app: raftudp-etcd
