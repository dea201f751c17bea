{{- $names := include "raftudp.names" . | fromYaml -}}
{{- if and .Values.shell.enabled .Values.plainManifests -}}
# The administrator's shell, with the cluster key: kubectl exec {{ $names.shell }} -ti -- raftudp-shell
apiVersion: v1
kind: Pod
{{- $annotations := dict "kubectl.kubernetes.io/default-container" "cliente" }}
{{ include "raftudp.metadata" (list . $names.shell (dict "app" "cliente" "labels" (dict "raftudp-client" "true") "annotations" $annotations)) }}
spec:
  {{- include "raftudp.shellPod" . | nindent 2 }}
{{- else if .Values.shell.enabled -}}
# The administrator's shell, with the cluster key. Unlike a single pod, it can be changed and evicted.
# Its second container keeps the application key current, and creates the administrator's token.
apiVersion: apps/v1
kind: Deployment
{{ include "raftudp.metadata" (list . $names.shell (dict "app" $names.shell "component" "shell")) }}
spec:
  replicas: 1
  selector:
    matchLabels:
      app: {{ $names.shell }}
  template:
    {{- include "raftudp.podMetadata" (list . $names.shell "shell" .Values.shell) | nindent 4 }}
    spec:
      {{- include "raftudp.shellPod" . | nindent 6 }}
{{- end }}

{{- define "raftudp.shellPod" -}}
{{- $names := include "raftudp.names" . | fromYaml -}}
serviceAccountName: {{ $names.prefix }}-operator
automountServiceAccountToken: true
terminationGracePeriodSeconds: 5
{{ include "raftudp.pod" . }}
containers:
  - name: cliente
    {{- include "raftudp.clientImage" . | nindent 4 }}
    env:
      {{- include "raftudp.env.administrator" $names | nindent 6 }}
    {{- if not .Values.plainManifests }}
      - name: HOME
        value: /tmp
    command: [sh, -c, "trap 'exit 0' TERM INT; sleep infinity & wait"]
    {{- end }}
    {{- /* A single pod can't be changed, so it keeps its memory limit: `kubectl apply` would fail. */}}
    {{- $fixed := dict "Values" (dict "resources" (dict "limits" (dict "memory" "512Mi"))) }}
    {{- $resources := include "raftudp.resourcesForData" (list (.Values.plainManifests | ternary $fixed .) .Values.shell.resources) }}
    {{- include "raftudp.container" (fromYaml $resources) | nindent 4 }}
    volumeMounts:
      {{- include "raftudp.keyMount" $names | nindent 6 }}
      - name: scratch
        mountPath: /tmp
  {{- if $names.shellKeepsSecrets }}
  {{- include "raftudp.secretsContainer" . | nindent 2 }}
  {{- end }}
volumes:
  {{- include "raftudp.keyVolume" $names | nindent 2 }}
  # The shell's history, and files that are copied into the pod.
  - name: scratch
    emptyDir:
      sizeLimit: {{ .Values.shell.temporarySize | default (.Values.plainManifests | ternary "64Mi" "10Gi") }}
{{- end }}
