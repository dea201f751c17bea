{{- $names := include "raftudp.names" . | fromYaml -}}
{{- if not .Values.plainManifests -}}
# Limits evictions, for example when nodes are drained, to one replica at a time.
apiVersion: {{ include "raftudp.budgetVersion" . }}
kind: PodDisruptionBudget
{{ include "raftudp.metadata" (list . $names.prefix) }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app: {{ $names.label }}
{{- else -}}
# Limits evictions, for example when nodes are drained, to one replica at a time. No manifest of a
# PodDisruptionBudget works in all versions of Kubernetes: up to 1.20 they have only policy/v1beta1,
# since 1.25 only policy/v1. So this Job creates it, in the version that the cluster has. It is
# removed with the StatefulSet. To change it: kubectl edit poddisruptionbudget raftudp
apiVersion: v1
kind: ServiceAccount
{{ include "raftudp.metadata" (list . (print $names.prefix "-budget")) }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ include "raftudp.metadata" (list . (print $names.prefix "-budget")) }}
rules:
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [{{ $names.statefulSet }}]
    verbs: [get]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ include "raftudp.metadata" (list . (print $names.prefix "-budget")) }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $names.prefix }}-budget
subjects:
  - kind: ServiceAccount
    name: {{ $names.prefix }}-budget
---
{{ include "raftudp.job" (list . (print $names.prefix "-budget") "raftudp.budgetPod") }}
{{- end }}

{{- define "raftudp.budgetPod" -}}
{{- $names := include "raftudp.names" . | fromYaml -}}
{{ include "raftudp.podMetadata" (list . (print $names.prefix "-budget") "budget" .Values.setup) }}
spec:
  serviceAccountName: {{ $names.prefix }}-budget
  automountServiceAccountToken: true
  restartPolicy: OnFailure
  {{- include "raftudp.pod" . | nindent 2 }}
  containers:
    - name: budget
      {{- include "raftudp.image" . | nindent 6 }}
      args: [disruption-budget, $(NAMESPACE)/{{ $names.statefulSet }}]
      env:
        {{- include "raftudp.env.namespace" $names | nindent 8 }}
      {{- include "raftudp.container" .Values.setup.resources | nindent 6 }}
{{- end }}
