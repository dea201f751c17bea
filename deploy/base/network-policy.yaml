# Made from deploy/chart by deploy/render.py.
# Only members, and pods of any namespace with the label `raftudp-client: "true"`, reach the
# replicas. The kubelet's probes come from the pod's own node, which every network plugin lets
# through. To collect /metrics, see raftudp/docs/guides/operate/monitor.md#collect-metrics-on-kubernetes.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: raftudp
spec:
  podSelector:
    matchLabels:
      app: rep
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app: rep
        - namespaceSelector: {}
          podSelector:
            matchLabels:
              raftudp-client: "true"
      ports:
        - protocol: UDP
          port: 6000
