{{- $names := include "raftudp.names" . | fromYaml -}}
{{- $own := .Values.serviceAccount | default dict -}}
# Access rights at the API server: see raftudp/docs/reference/kubernetes.md#pods. Each account has one Role.
{{- range $role := list "replica" "operator" (trimPrefix (print $names.prefix "-") $names.secretsAccount) | uniq }}
{{- $name := print $names.prefix "-" $role }}
{{- $isReplica := eq $role "replica" }}
{{- $account := $isReplica | ternary $names.replicaAccount $name }}
{{- if not $isReplica }}
---
{{- end }}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ include "raftudp.metadata" (list $ $name) }}
rules:
  {{- if ne $role "key" }}
  # The leader writes the members into the marker. `init` and `recover` change it too, and work in a
  # replica's pod, because the shell's pod may be gone.
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [{{ $names.prefix }}-marker]
    verbs: [get, update]
  # A replica that is told to stop asks whether the StatefulSet is scaled down or removed. It watches
  # it all the time, because its rights may be deleted before it is told to stop.
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [{{ $names.statefulSet }}]
    verbs: [get{{ if $isReplica }}, watch{{ end }}]
  {{- end }}
  # To see whether a replica runs, and why not.
  - apiGroups: [""]
    resources: [pods]
    resourceNames: {{ include "raftudp.podNames" $ }}
    verbs: [get]
  {{- if $isReplica }}
  # To see whether this namespace is being deleted.
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [get]
  - apiGroups: [""]
    resources: [events]
    verbs: [create]
  {{- end }}
  {{- if eq $role "operator" }}
  # For the marker. A right to create can't be limited to one name.
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [create]
  # After a wrong image or setting is corrected, Kubernetes waits for the old pods that do not run.
  - apiGroups: [""]
    resources: [pods]
    resourceNames: {{ include "raftudp.podNames" $ }}
    verbs: [delete]
  {{- end }}
  {{- if eq $name $names.secretsAccount }}
  - apiGroups: [""]
    resources: [secrets]
    resourceNames:
      {{- if not $.Values.existingSecret }}
      - {{ $names.key }}
      {{- end }}
      - {{ $names.applicationKey }}
      - {{ $names.prefix }}-admin-token
    verbs: [get, update]
  {{- with $.Values.existingSecret }}
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ . }}]
    verbs: [get]
  {{- end }}
  {{- if $.Values.setup.createSecrets }}
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create]
  {{- end }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ include "raftudp.metadata" (list $ $name) }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ $account }}
{{- if or (not $isReplica) (dig "create" true $own) }}
---
apiVersion: v1
kind: ServiceAccount
{{ include "raftudp.metadata" (list $ $account (dict "annotations" ($isReplica | ternary $own.annotations dict))) }}
automountServiceAccountToken: false
{{- end }}
{{- end }}
