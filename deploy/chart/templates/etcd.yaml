{{- if (.Values.etcd).enabled -}}
{{- $names := include "raftudp.names" . | fromYaml -}}
{{- /* The same as in values.yaml, for `helm upgrade --reuse-values` of a chart that had none. */ -}}
{{- $defaults := dict "replicaCount" 2 "service" (dict "type" "ClusterIP" "port" 2379) "extraEnv" list -}}
{{- $etcd := mergeOverwrite $defaults (deepCopy .Values.etcd) -}}
{{- $resources := dict "requests" (dict "cpu" "20m" "memory" "96Mi") "limits" (dict "memory" "auto") -}}
{{- $_ := set $etcd "resources" ($etcd.resources | default $resources) -}}
{{- $settings := dict -}}
{{- with $etcd.anonymousToken }}{{ $_ := set $settings "RAFTUDP_ANONYMOUS_TOKEN" . }}{{ end -}}
{{- with $etcd.answerMemory }}{{ $_ := set $settings "RAFTUDP_ANSWER_BYTES_MAXIMUM" . }}{{ end -}}
{{- with $etcd.maxTxnOps }}{{ $_ := set $settings "RAFTUDP_MAX_TXN_OPS" (int64 . | toString) }}{{ end -}}
{{- range $value := list "clientCertificates" "clientCertAuth" -}}
{{- if and (get $etcd $value) (not $etcd.tlsSecret) -}}
{{- include "raftudp.fail" (list $ (printf "etcd.%s needs TLS. Add --set etcd.tlsSecret=NAME, a Secret that also has the field ca.crt." $value)) -}}
{{- else if get $etcd $value -}}
{{- $_ := set $settings "RAFTUDP_TLS_CLIENT_CA_FILE" "/etc/raftudp/tls/ca.crt" -}}
{{- end -}}
{{- end -}}
{{- if $etcd.clientCertAuth }}{{ $_ := set $settings "RAFTUDP_CLIENT_CERT_AUTH" "true" }}{{ end -}}
{{- $hasRights := or $etcd.usersSecret $etcd.anonymousToken -}}
{{- range $etcd.extraEnv -}}
{{- if has .name (list "RAFTUDP_USERS_FILE" "RAFTUDP_ANONYMOUS_TOKEN") }}{{ $hasRights = true }}{{ end -}}
{{- end -}}
{{- if and $etcd.clientCertAuth (not $hasRights) -}}
{{- include "raftudp.fail" (list $ "etcd.clientCertAuth does not say which rights a certificate has. Add --set etcd.usersSecret=NAME, a Secret whose field users.toml declares the certificates' names. Or give unknown names the rights of one user or token with --set etcd.anonymousToken=NAME; `administrator` has all rights.") -}}
{{- end -}}
{{- if $etcd.clientCrlSecret -}}
{{- if not (or $etcd.clientCertAuth $etcd.clientCertificates) -}}
{{- include "raftudp.fail" (list $ "etcd.clientCrlSecret needs client certificates. Add --set etcd.clientCertAuth=true.") -}}
{{- end -}}
{{- $_ := set $settings "RAFTUDP_CLIENT_CRL_FILE" "/etc/raftudp/revoked/ca.crl" -}}
{{- end -}}
# etcd's API at {{ $names.prefix }}-etcd:{{ $etcd.service.port }}. The port has gRPC and JSON, so its name is not `http`: a service mesh
# would take that for HTTP/1.1 only.
{{ include "raftudp.gateway" (list . $etcd (dict "component" "etcd" "command" "etcd" "port" 2379 "portName" "client" "settings" $settings)) }}
{{- end }}
