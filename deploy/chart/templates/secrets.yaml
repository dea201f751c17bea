{{- $names := include "raftudp.names" . | fromYaml -}}
{{- $name := print $names.prefix "-secrets" -}}
{{- $namespaces := without .Values.applicationKey.namespaces .Release.Namespace | uniq -}}
{{- if not $names.shellKeepsSecrets -}}
# Keeps the application key in the Secret {{ $names.applicationKey }} up to date when the cluster key
# changes, and creates the administrator's token for the gateway.
apiVersion: apps/v1
kind: Deployment
{{ include "raftudp.metadata" (list . $name (dict "app" $name "component" "setup")) }}
spec:
  replicas: 1
  selector:
    matchLabels:
      app: {{ $name }}
  template:
    {{- include "raftudp.podMetadata" (list . $name "secrets" .Values.setup) | nindent 4 }}
    spec:
      serviceAccountName: {{ $names.secretsAccount }}
      automountServiceAccountToken: true
      terminationGracePeriodSeconds: 1
      {{- include "raftudp.pod" . | nindent 6 }}
      containers:
        {{- include "raftudp.secretsContainer" . | nindent 8 }}
{{- end }}
{{- range $namespaces }}
{{- $metadata := include "raftudp.metadata" (list $ $names.applicationKey (dict "namespace" .)) }}
---
# The container `secrets` fills this Secret. So it needs no right to create Secrets in another namespace.
apiVersion: v1
kind: Secret
{{ $metadata }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ $metadata }}
rules:
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ $names.applicationKey }}]
    verbs: [get, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ $metadata }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $names.applicationKey }}
subjects:
  - kind: ServiceAccount
    name: {{ $names.secretsAccount }}
    namespace: {{ $.Release.Namespace | quote }}
{{- end }}
