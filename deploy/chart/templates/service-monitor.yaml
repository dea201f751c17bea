{{- $names := include "raftudp.names" . | fromYaml -}}
{{- $name := print $names.prefix "-metrics" -}}
{{- if .Values.serviceMonitor.enabled -}}
apiVersion: v1
kind: Service
{{ include "raftudp.metadata" (list . $name (dict "app" $name "component" "replica")) }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app: {{ $names.label }}
  ports:
    - name: http
      port: 8080
      protocol: TCP
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
{{ include "raftudp.metadata" (list . $names.prefix (dict "labels" .Values.serviceMonitor.labels)) }}
spec:
  selector:
    matchExpressions:
      - key: app
        operator: In
        values: [{{ $name }}, {{ $names.prefix }}-http{{ if (.Values.etcd).enabled }}, {{ $names.prefix }}-etcd{{ end }}]
  endpoints:
    - port: http
      interval: {{ .Values.serviceMonitor.interval }}
    {{- if .Values.gateway.tlsSecret }}
    - port: https
      scheme: https
      interval: {{ .Values.serviceMonitor.interval }}
      # Prometheus connects to the address of a pod, which is not in the certificate.
      tlsConfig:
        insecureSkipVerify: true
    {{- end }}
    {{- if (.Values.etcd).enabled }}
    - port: client
      interval: {{ .Values.serviceMonitor.interval }}
      {{- if .Values.etcd.tlsSecret }}
      scheme: https
      tlsConfig:
        insecureSkipVerify: true
      {{- end }}
    {{- end }}
{{- end }}
