# Lets Prometheus collect /metrics of each replica and gateway. Needs the Prometheus Operator.
# Apply it in the namespace of the cluster: kubectl apply -f deploy/monitoring.yaml
# Many installations only take a PodMonitor with a certain label, for example `release: prometheus`:
#   kubectl get prometheus --all-namespaces -o jsonpath='{.items[*].spec.podMonitorSelector}'
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: raftudp
spec:
  selector:
    matchLabels:
      app: rep
  podMetricsEndpoints:
    - port: http
      path: /metrics
      interval: 15s
---
# The cluster's own NetworkPolicy does not open that port. `monitoring` is the namespace in which
# Prometheus runs.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: raftudp-metrics
spec:
  podSelector:
    matchLabels:
      app: rep
  policyTypes: [Ingress]
  ingress:
    - from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
          podSelector:
            matchLabels:
              app.kubernetes.io/name: prometheus
      ports:
        - protocol: TCP
          port: 8080
---
# The gateway is a job of its own.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: raftudp-http
spec:
  selector:
    matchLabels:
      app: raftudp-http
  podMetricsEndpoints:
    - port: http
      path: /metrics
      interval: 15s
