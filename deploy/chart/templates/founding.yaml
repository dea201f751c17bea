{{- $names := include "raftudp.names" . | fromYaml -}}
{{- if not .Values.existingSecret -}}
# Creates the Secret {{ $names.key }} with the cluster key, unless there is one.
{{ include "raftudp.job" (list . (print $names.prefix "-key") "raftudp.keyPod") }}
---
{{- end }}
# Creates the cluster when all replicas answer, and the ConfigMap {{ $names.prefix }}-marker, which records that.
# If it runs again, it changes nothing. It writes the marker again if that is lost.
{{ include "raftudp.job" (list . (print $names.prefix "-founding") "raftudp.foundingPod") }}

{{- define "raftudp.keyPod" -}}
{{- $names := include "raftudp.names" . | fromYaml -}}
{{ include "raftudp.podMetadata" (list . (print $names.prefix "-key") "key" .Values.setup) }}
spec:
  serviceAccountName: {{ $names.secretsAccount }}
  automountServiceAccountToken: true
  restartPolicy: OnFailure
  {{- include "raftudp.pod" . | nindent 2 }}
  containers:
    - name: keygen
      {{- include "raftudp.image" . | nindent 6 }}
      args: [keygen, "secret:$(NAMESPACE)/{{ $names.key }}"]
      env:
        {{- include "raftudp.env.namespace" $names | nindent 8 }}
        {{- include "raftudp.env.servers" $names | nindent 8 }}
      {{- include "raftudp.container" .Values.setup.resources | nindent 6 }}
{{- end }}

{{- define "raftudp.foundingPod" -}}
{{- $names := include "raftudp.names" . | fromYaml -}}
{{ include "raftudp.podMetadata" (list . (print $names.prefix "-founding") "founding" .Values.setup) }}
spec:
  serviceAccountName: {{ $names.prefix }}-operator
  automountServiceAccountToken: true
  restartPolicy: OnFailure
  {{- include "raftudp.pod" . | nindent 2 }}
  containers:
    - name: init
      {{- include "raftudp.image" . | nindent 6 }}
      args: [init, --timeout, "300"]
      env:
        {{- include "raftudp.env.administrator" $names | nindent 8 }}
        {{- if not .Values.persistence.enabled }}
        - name: RAFTUDP_IN_MEMORY
          value: "true"
        {{- end }}
      {{- include "raftudp.container" .Values.setup.resources | nindent 6 }}
      volumeMounts:
        {{- include "raftudp.keyMount" $names | nindent 8 }}
  volumes:
    {{- include "raftudp.keyVolume" $names | nindent 4 }}
{{- end }}
