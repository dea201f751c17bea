{{/* What all pods have. */}}
{{- define "raftudp.pod" -}}
securityContext:
  {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- $secrets := .Values.imagePullSecrets | default list }}
{{- range (.Values.global).imagePullSecrets }}
{{- $secrets = append $secrets (kindIs "string" . | ternary (dict "name" .) .) }}
{{- end }}
{{- with uniq $secrets }}
{{ toYaml (dict "imagePullSecrets" .) }}
{{- end }}
{{- range $field := list "nodeSelector" "tolerations" "priorityClassName" }}
{{- with get $.Values $field }}
{{ toYaml (dict $field .) }}
{{- end }}
{{- end }}
{{- end }}

{{- define "raftudp.image" -}}
{{- $repository := .Values.image.repository -}}
{{- with (.Values.global).imageRegistry -}}
{{- /* As for Docker, the first part is a registry if it has a dot or a port, or is localhost. */ -}}
{{- $repository = print (trimSuffix "/" .) "/" (regexReplaceAll "^([^/]*[.:][^/]*|localhost)/" $repository "") -}}
{{- end -}}
{{- with .Values.image -}}
{{- /* Helm reads a number in a file as a float, and would print 20250101 with an exponent. */ -}}
{{- $tag := kindIs "float64" .tag | ternary (int64 .tag) .tag -}}
image: {{ $repository }}{{ if .digest }}@{{ .digest }}{{ else if $tag }}:{{ $tag }}{{ end }}
{{- with .pullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
{{- end }}
{{- end }}

{{/* Plain manifests run the shell and backups in the image `cliente`. */}}
{{- define "raftudp.clientImage" -}}
{{- include "raftudp.image" . | replace "servidor" (.Values.plainManifests | ternary "cliente" "servidor") }}
{{- end }}

{{/* What all containers have. Takes the container's resources. */}}
{{- define "raftudp.container" -}}
resources:
  {{- toYaml . | nindent 2 }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}

{{/*
The resources of a container that may hold all data. Takes a list: the context, and its `resources`.
The memory limit `auto` becomes that of the replicas, from which the data limit follows. It is at
least 512Mi, which the gateways' buffers need with little data too, and at least the request.
*/}}
{{- define "raftudp.resourcesForData" -}}
{{- $resources := deepCopy (last . | default dict) }}
{{- if eq (toString ($resources.limits).memory) "auto" }}
{{- $limit := (((first .).Values.resources).limits).memory }}
{{- if $limit }}
{{- range list "512Mi" ($resources.requests).memory | compact }}
{{- if gt (include "raftudp.bytes" . | int64) (include "raftudp.bytes" $limit | int64) }}
{{- $limit = . }}
{{- end }}
{{- end }}
{{- $_ := set $resources.limits "memory" $limit }}
{{- else }}
{{- $_ := unset $resources.limits "memory" }}
{{- end }}
{{- end }}
{{- toYaml $resources }}
{{- end }}

{{- define "raftudp.env.namespace" -}}
- name: NAMESPACE
  valueFrom:
    fieldRef:
      fieldPath: metadata.namespace
{{- end }}

{{/* The templates from here to raftudp.keyVolume take the names. */}}
{{- define "raftudp.env.servers" -}}
- name: RAFTUDP_SERVERS
  valueFrom:
    configMapKeyRef:
      name: {{ .prefix }}-settings
      key: RAFTUDP_SERVERS
{{- end }}

{{- define "raftudp.env.client" -}}
{{ include "raftudp.env.servers" . }}
- name: RAFTUDP_KEY_FILE
  value: /etc/raftudp/key/key
{{- end }}

{{- define "raftudp.env.administrator" -}}
{{ include "raftudp.env.namespace" . }}
{{ include "raftudp.env.client" . }}
- name: RAFTUDP_MARKER
  value: configmap:$(NAMESPACE)/{{ .prefix }}-marker
{{- end }}

{{- define "raftudp.keyMount" -}}
- name: key
  mountPath: /etc/raftudp/key
  readOnly: true
{{- end }}

{{/* Because of `items`, the pod waits until the Secret has its key. */}}
{{- define "raftudp.keyVolume" -}}
- name: key
  secret:
    secretName: {{ .key }}
    defaultMode: 0440
    items:
      - key: key
        path: key
{{- end }}

{{/* Takes a list: default values by name, and `extraEnv`, which replaces them. */}}
{{- define "raftudp.env.settings" -}}
{{- $defaults := first . }}
{{- $variables := list }}
{{- range last . }}
{{- $defaults = omit $defaults .name }}
{{- /* Kubernetes refuses a number as a value. */}}
{{- $isNumber := and (hasKey . "value") (not (kindIs "string" .value)) }}
{{- $variables = append $variables ($isNumber | ternary (dict "name" .name "value" (toJson .value)) .) }}
{{- end }}
{{- range keys $defaults | sortAlpha | reverse }}
{{- $variables = prepend $variables (dict "name" . "value" (get $defaults .)) }}
{{- end }}
{{- toYaml $variables }}
{{- end }}

{{/*
A Job. Takes a list: the context, the name, and the name of the template of its pod.
A Job can't be changed, and runs once. So with Helm it gets a new name in each revision, and when its
pod or the replicas change.
*/}}
{{- define "raftudp.job" -}}
{{- $root := first . }}
{{- $name := index . 1 }}
{{- $pod := include (last .) $root }}
{{- $suffix := print $pod (include "raftudp.replicaPod" $root) $root.Values.replicaCount $root.Release.Revision | sha256sum | trunc 6 | print "-" -}}
apiVersion: batch/v1
kind: Job
{{ include "raftudp.metadata" (list $root (print $name ($root.Values.plainManifests | ternary "" $suffix)) (dict "app" $name "component" "setup")) }}
spec:
  # Repeated until it succeeds: an image or a node may be missing for hours.
  backoffLimit: 1000000
  {{- if $root.Values.plainManifests }}
  # Removed after this time, so that changed manifests can be applied: a Job can't be changed.
  ttlSecondsAfterFinished: 900
  {{- end }}
  template:
    {{- $pod | nindent 4 }}
{{- end }}

{{/* The container that writes the application key and the administrator's token. */}}
{{- define "raftudp.secretsContainer" -}}
{{- $names := include "raftudp.names" . | fromYaml -}}
- name: secrets
  {{- include "raftudp.image" . | nindent 2 }}
  args:
    - sync-secrets
    - --cluster-key=$(NAMESPACE)/{{ $names.key }}
    {{- range prepend (without .Values.applicationKey.namespaces .Release.Namespace | uniq) "$(NAMESPACE)" }}
    - --application-key={{ . }}/{{ $names.applicationKey }}
    {{- end }}
    {{- if and (or .Values.gateway.enabled (.Values.etcd).enabled) (not .Values.gateway.existingSecret) }}
    - --token=$(NAMESPACE)/{{ $names.token }}
    {{- end }}
  env:
    {{- include "raftudp.env.namespace" . | nindent 4 }}
  {{- include "raftudp.container" .Values.setup.resources | nindent 2 }}
{{- end }}
