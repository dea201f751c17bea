{{/* The names of a cluster's objects. Use: $names := include "raftudp.names" . | fromYaml */}}
{{- define "raftudp.names" -}}
{{- $name := contains "raftudp" .Release.Name | ternary .Release.Name (print .Release.Name "-raftudp") }}
{{- $name = .Values.fullnameOverride | default $name }}
{{- if .Values.scriptNames }}
{{- $name = "raftudp" }}
statefulSet: ss
service: ss-service
label: rep
shell: c1
{{- else }}
statefulSet: {{ $name }}
service: {{ $name }}-replicas
label: {{ $name }}
shell: {{ $name }}-shell
{{- end }}
prefix: {{ $name }}
key: {{ .Values.existingSecret | default (print $name "-key") }}
token: {{ .Values.gateway.existingSecret | default (print $name "-admin-token") }}
applicationKey: {{ $name }}-application-key
replicaAccount: {{ (.Values.serviceAccount).name | default (print $name "-replica") | quote }}
{{- /* The single pod of the plain manifests may be gone, so it can't keep the Secrets current. */}}
{{- $shellKeepsSecrets := and .Values.shell.enabled (not .Values.plainManifests) }}
shellKeepsSecrets: {{ $shellKeepsSecrets }}
secretsAccount: {{ $name }}-{{ $shellKeepsSecrets | ternary "operator" "key" }}
{{- end }}

{{/*
The metadata of an object. Takes a list: the context, the name, and optionally a dict with `app`,
`component`, `labels`, `annotations` and `namespace`.
*/}}
{{- define "raftudp.metadata" -}}
{{- $root := first . }}
{{- $own := eq (len .) 3 | ternary (last .) dict }}
{{- $labels := merge (pick $own "app") ($own.labels | default dict) }}
{{- $metadata := dict "name" (index . 1) }}
{{- if not $root.Values.plainManifests }}
{{- $_ := set $metadata "namespace" ($own.namespace | default $root.Release.Namespace) }}
{{- $labels = merge $labels (include "raftudp.labels" (list $root $own.component) | fromYaml) }}
{{- $_ := set $labels "app.kubernetes.io/managed-by" $root.Release.Service }}
{{- $_ := set $labels "app.kubernetes.io/version" $root.Chart.AppVersion }}
{{- $_ := set $labels "helm.sh/chart" (print "raftudp-" $root.Chart.Version | replace "+" "_") }}
{{- end }}
{{- $labels = merge $labels ($root.Values.commonLabels | default dict) }}
{{- $annotations := merge (dict) ($own.annotations | default dict) ($root.Values.commonAnnotations | default dict) -}}
{{ include "raftudp.withLabels" (list $metadata $labels $annotations) }}
{{- end }}

{{/*
The metadata of a pod. Takes a list: the context, the label `app`, the component, and the values that
have its `podLabels` and `podAnnotations`.
*/}}
{{- define "raftudp.podMetadata" -}}
{{- $root := first . }}
{{- $component := index . 2 }}
{{- $labels := dict "app" (index . 1) }}
{{- $annotations := dict }}
{{- if has $component (list "shell" "gateway" "etcd" "founding" "backup") }}
{{- $_ := set $labels "raftudp-client" "true" }}
{{- end }}
{{- if has $component (list "key" "founding" "budget" "backup") }}
{{- /* A Job does not end while a sidecar runs. These need no mesh: they use UDP and the API server. */}}
{{- $_ := set $labels "sidecar.istio.io/inject" "false" }}
{{- $_ := set $annotations "linkerd.io/inject" "disabled" }}
{{- else }}
{{- /* A new version must replace the pods, even if the image keeps its tag. Jobs get new pods anyway. */}}
{{- $_ := set $annotations "raftudp/chart-version" $root.Chart.AppVersion }}
{{- /* Without this, kubectl takes the first container, which can be the proxy of a service mesh. */}}
{{- $container := get (dict "replica" "servidor" "shell" "cliente") $component | default $component }}
{{- $_ := set $annotations "kubectl.kubernetes.io/default-container" $container }}
{{- end }}
{{- $labels = merge (dict) (omit ((last .).podLabels | default dict) "app") $labels }}
{{- /* With the names of the scripts, these labels would restart the replicas in a move to Helm. */}}
{{- if not (or $root.Values.plainManifests (and $root.Values.scriptNames (eq $component "replica"))) }}
{{- $labels = merge $labels (include "raftudp.labels" (list $root $component) | fromYaml) }}
{{- end }}
{{- $labels = merge $labels ($root.Values.commonLabels | default dict) }}
{{- $annotations = merge (dict) ((last .).podAnnotations | default dict) $annotations -}}
{{ include "raftudp.withLabels" (list dict $labels $annotations) }}
{{- end }}

{{/* Takes a list: other metadata, labels, annotations. `--set a=true` gives no text, so each becomes one. */}}
{{- define "raftudp.withLabels" -}}
metadata:
  {{- with first . }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
  {{- range $index, $field := list "labels" "annotations" }}
  {{- with index $ (add1 $index) }}
  {{ $field }}:
    {{- $texts := dict }}
    {{- range $name, $value := . }}
    {{- if not (kindIs "invalid" $value) }}
    {{- $_ := set $texts $name (kindIs "string" $value | ternary $value (toJson $value)) }}
    {{- end }}
    {{- end }}
    {{- toYaml $texts | nindent 4 }}
  {{- end }}
  {{- end }}
{{- end }}

{{/* The labels that stay the same in an upgrade. Takes a list: the context, and the component or nothing. */}}
{{- define "raftudp.labels" -}}
app.kubernetes.io/name: raftudp
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
{{- with last . }}
app.kubernetes.io/component: {{ . }}
{{- end }}
{{- end }}

{{/* Which dependency of a parent chart this is, such as "charts/orders". It is "." without a parent. */}}
{{- define "raftudp.dependency" -}}
{{ dir .Template.BasePath | splitList "/" | rest | join "/" | default "." }}
{{- end }}

{{/* The pods of all replicas that can vote, as a list. */}}
{{- define "raftudp.podNames" -}}
{{- $names := include "raftudp.names" . | fromYaml -}}
[{{ range until 7 }}{{ if . }}, {{ end }}{{ $names.statefulSet }}-{{ . }}{{ end }}]
{{- end }}

{{/* RAFTUDP_SERVERS. Takes a list: the context, and what follows the name of the Service. */}}
{{- define "raftudp.servers" -}}
{{- $names := include "raftudp.names" (first .) | fromYaml }}
{{- $domain := print $names.service (last .) }}
{{- range until ((first .).Values.replicaCount | default 3 | int) }}
{{- $pod := printf "%s-%d" $names.statefulSet . }}
{{- if . }},{{ end }}{{ $pod }}={{ $pod }}.{{ $domain }}:6000
{{- end }}
{{- end }}

{{/* The API version of a PodDisruptionBudget in this cluster. */}}
{{- define "raftudp.budgetVersion" -}}
policy/{{ semverCompare ">=1.21-0" .Capabilities.KubeVersion.Version | ternary "v1" "v1beta1" }}
{{- end }}

{{/* A quantity of Kubernetes, such as 1024Mi or 1.5G, in bytes. The API server rewrites 1024Mi as 1Gi. */}}
{{- define "raftudp.bytes" -}}
{{- $units := dict "" 1 "m" 0.001 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 "Pi" 1125899906842624 }}
{{- $unit := regexFind "[A-Za-z]*$" (toString .) }}
{{- if not (hasKey $units $unit) }}
{{- fail (printf "%v is not a size. Write it as Kubernetes does, for example 5Gi." .) }}
{{- end }}
{{- mulf (trimSuffix $unit (toString .) | float64) (get $units $unit) | ceil | int64 }}
{{- end }}

{{/*
Fails with advice that has `--set`. Takes a list: the context, and the text. An upgrade with `--set`
drops the release's other values unless it reuses them, and `helm install` has no such option.
*/}}
{{- define "raftudp.fail" -}}
{{- $text := last . }}
{{- if (first .).Release.IsUpgrade }}
{{- $text = replace "--set " "--reset-then-reuse-values --set " $text }}
{{- end }}
{{- fail $text }}
{{- end }}
