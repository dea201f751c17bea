{{- $names := include "raftudp.names" . | fromYaml -}}
{{- $annotations := dict -}}
{{- if not .Values.plainManifests -}}
{{- /* checks.yaml reads them in the next upgrade. */ -}}
{{- $_ := set $annotations "raftudp/pod-checksum" (include "raftudp.replicaChecksum" .) -}}
{{- $_ := set $annotations "raftudp/dependency" (include "raftudp.dependency" .) -}}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
{{ include "raftudp.metadata" (list . $names.statefulSet (dict "app" $names.label "component" "replica" "annotations" $annotations)) }}
spec:
  replicas: {{ .Values.replicaCount }}
  serviceName: {{ $names.service }}
  podManagementPolicy: Parallel
  {{- /* Older versions of Kubernetes lack this field. */}}
  {{- if and .Values.minReadySeconds (semverCompare ">=1.23-0" .Capabilities.KubeVersion.Version) }}
  minReadySeconds: {{ .Values.minReadySeconds }}
  {{- end }}
  selector:
    matchLabels:
      app: {{ $names.label }}
  template:
    {{- include "raftudp.replicaPod" . | nindent 4 }}
  {{- if .Values.persistence.enabled }}
  volumeClaimTemplates:
    {{- /* The API server adds apiVersion and kind. Without them here, Argo CD can report a difference. */}}
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: raft
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
  {{- end }}
