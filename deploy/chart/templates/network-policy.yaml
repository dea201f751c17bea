{{- $names := include "raftudp.names" . | fromYaml -}}
{{- if .Values.networkPolicy.enabled -}}
# Only members, and pods of any namespace with the label `raftudp-client: "true"`, reach the
# replicas. The kubelet's probes come from the pod's own node, which every network plugin lets
# through. To collect /metrics, see raftudp/docs/guides/operate/monitor.md#collect-metrics-on-kubernetes.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "raftudp.metadata" (list . $names.prefix) }}
spec:
  podSelector:
    matchLabels:
      app: {{ $names.label }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app: {{ $names.label }}
        - namespaceSelector: {}
          podSelector:
            matchLabels:
              raftudp-client: "true"
      ports:
        - protocol: UDP
          port: 6000
    {{- if .Values.serviceMonitor.enabled }}
    - from:
        {{- toYaml .Values.networkPolicy.metricsFrom | nindent 8 }}
      ports:
        - protocol: TCP
          port: 8080
    {{- end }}
    {{- with .Values.networkPolicy.extraIngress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
