{{- $names := include "raftudp.names" . | fromYaml -}}
# Headless: it only gives the replicas names, such as {{ $names.statefulSet }}-0.{{ $names.service }}. The names exist before a
# replica is ready, because replicas need each other to become ready.
apiVersion: v1
kind: Service
{{ include "raftudp.metadata" (list . $names.service (dict "app" $names.label "component" "replica")) }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app: {{ $names.label }}
  ports:
    - name: servidor-port
      port: 6000
      protocol: UDP
