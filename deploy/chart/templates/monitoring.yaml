{{- $names := include "raftudp.names" . | fromYaml -}}
{{- if (.Values.prometheusRule).enabled }}
{{- $values := .Values.prometheusRule }}
{{- if not .Values.serviceMonitor.enabled }}
{{- include "raftudp.fail" (list $ "prometheusRule needs the metrics of the ServiceMonitor. Add --set serviceMonitor.enabled=true.") }}
{{- end }}
{{- /* The file has a selector that matches all clusters. Here it gets that of this release. */}}
{{- $jobs := list "metrics" }}
{{- if and .Values.gateway.enabled .Values.gateway.replicaCount }}{{ $jobs = append $jobs "http" }}{{ end }}
{{- if and (.Values.etcd).enabled (dig "replicaCount" 2 (.Values.etcd | default dict)) }}{{ $jobs = append $jobs "etcd" }}{{ end }}
{{- $selector := printf `namespace="%s", job=~"%s-(%s)"` .Release.Namespace $names.prefix (join "|" $jobs) }}
{{- $text := .Files.Get "monitoring/alerts.yaml" | replace `job=~".+"` $selector }}
{{- $hours := $values.backupAgeHours | default 26 | int }}
{{- $text = $text | replace "26h" (print $hours "h") | replace "26 " (print $hours " ") }}
{{- $disabled := concat ($values.disabled | default list) (.Values.backup.enabled | ternary list (list "RaftudpBackupTooOld")) }}
{{- $rules := list }}
{{- range (first (fromYaml $text).groups).rules }}
{{- if not (has .alert $disabled) }}
{{- $rules = append $rules . }}
{{- end }}
{{- $disabled = without $disabled .alert }}
{{- end }}
{{- with $disabled }}
{{- fail (printf "prometheusRule.disabled has unknown alerts: %s. Their names are in monitoring/alerts.yaml of the chart." (join ", " .)) }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
{{ include "raftudp.metadata" (list . $names.prefix (dict "labels" $values.labels)) }}
spec:
  groups:
    - name: {{ $names.prefix }}
      rules:
        {{- toYaml $rules | nindent 8 }}
{{- end }}
{{- if (.Values.grafanaDashboard).enabled }}
{{- $labels := .Values.grafanaDashboard.labels | default (dict "grafana_dashboard" "1") }}
---
apiVersion: v1
kind: ConfigMap
{{ include "raftudp.metadata" (list . (print $names.prefix "-dashboard") (dict "labels" $labels)) }}
data:
  raftudp.json: |
    {{- .Files.Get "monitoring/dashboard.json" | trim | nindent 4 }}
{{- end }}
