{{- $names := include "raftudp.names" . | fromYaml -}}
{{- $name := print $names.prefix "-http" -}}
{{- $gateway := .Values.gateway -}}
{{- if $gateway.enabled -}}
# The HTTP gateway: kubectl port-forward service/{{ $name }} {{ $gateway.service.port }}
{{ include "raftudp.gateway" (list . $gateway (dict "component" "gateway" "command" "http" "port" 8080)) }}
{{- if ($gateway.ingress).enabled }}
{{- $ingress := $gateway.ingress }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
{{ include "raftudp.metadata" (list . $name (dict "component" "gateway" "annotations" $ingress.annotations)) }}
spec:
  {{- with $ingress.className }}
  ingressClassName: {{ . }}
  {{- end }}
  {{- with $ingress.tlsSecret }}
  tls:
    - hosts: [{{ quote $ingress.host }}]
      secretName: {{ . }}
  {{- end }}
  rules:
    - host: {{ quote $ingress.host }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service:
                name: {{ $name }}
                port:
                  number: {{ $gateway.service.port }}
{{- end }}
{{- end }}
