{{/*
The Service, the Deployment and the disruption budget of a stateless gateway in front of the replicas.
Takes a list: the context, the gateway's values, and a dict with `component`, `command` and `port`, and
optionally `portName` and `settings`.
*/}}
{{- define "raftudp.gateway" -}}
{{- $values := index . 1 }}
{{- $gateway := last . }}
{{- with first . }}
{{- $names := include "raftudp.names" . | fromYaml }}
{{- $name := print $names.prefix "-" $gateway.command }}
{{- $isRecent := and (not .Values.plainManifests) (semverCompare ">=1.27-0" .Capabilities.KubeVersion.Version) }}
{{- $scheme := empty $values.tlsSecret | ternary "HTTP" "HTTPS" -}}
apiVersion: v1
kind: Service
{{ include "raftudp.metadata" (list . $name (dict "app" $name "component" $gateway.component "annotations" $values.service.annotations)) }}
spec:
  type: {{ $values.service.type }}
  selector:
    app: {{ $name }}
  ports:
    - name: {{ $gateway.portName | default (lower $scheme) }}
      port: {{ $values.service.port }}
      protocol: TCP
      targetPort: http
---
apiVersion: apps/v1
kind: Deployment
{{ include "raftudp.metadata" (list . $name (dict "app" $name "component" $gateway.component)) }}
spec:
  replicas: {{ $values.replicaCount }}
  selector:
    matchLabels:
      app: {{ $name }}
  template:
    {{- include "raftudp.podMetadata" (list . $name $gateway.component $values) | nindent 4 }}
    spec:
      {{- with $values.serviceAccountName }}
      serviceAccountName: {{ . }}
      {{- end }}
      automountServiceAccountToken: false
      # So the gateway is not process 1, for which the kernel ignores SIGTERM until there is a handler.
      shareProcessNamespace: true
      {{- include "raftudp.pod" . | nindent 6 }}
      affinity:
        {{- with $values.affinity }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
            - weight: 100
              podAffinityTerm:
                topologyKey: {{ . }}
                labelSelector:
                  matchLabels:
                    app: {{ $name }}
            {{- end }}
        {{- end }}
      {{- if $values.topologySpreadConstraints }}
      topologySpreadConstraints:
        {{- toYaml $values.topologySpreadConstraints | nindent 8 }}
      {{- else if $isRecent }}
      # The affinity counts the old pods of a rollout too, so the new ones could end up on one node.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels:
              app: {{ $name }}
      {{- end }}
      containers:
        - name: {{ $gateway.component }}
          {{- include "raftudp.image" . | nindent 10 }}
          args: [{{ $gateway.command }}, --listen, "[::]:{{ $gateway.port }}"]
          env:
            {{- include "raftudp.env.client" $names | nindent 12 }}
            {{- $defaults := dict "RAFTUDP_TOKEN_FILE" "/etc/raftudp/token/token" "RAFTUDP_LOG_FORMAT" (.Values.logFormat | default "json") }}
            {{- $defaults = merge $defaults ($gateway.settings | default dict) }}
            {{- if $values.tlsSecret }}
            {{- $_ := set $defaults "RAFTUDP_TLS_CERTIFICATE_FILE" "/etc/raftudp/tls/tls.crt" }}
            {{- $_ := set $defaults "RAFTUDP_TLS_KEY_FILE" "/etc/raftudp/tls/tls.key" }}
            {{- end }}
            {{- if $values.usersSecret }}
            {{- $_ := set $defaults "RAFTUDP_USERS_FILE" "/etc/raftudp/users/users.toml" }}
            {{- end }}
            {{- include "raftudp.env.settings" (list $defaults $values.extraEnv) | nindent 12 }}
          ports:
            - name: http
              containerPort: {{ $gateway.port }}
              protocol: TCP
          startupProbe:
            httpGet:
              path: /livez
              port: http
              scheme: {{ $scheme }}
            periodSeconds: 1
            failureThreshold: 300
          livenessProbe:
            httpGet:
              path: /livez
              port: http
              scheme: {{ $scheme }}
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
              scheme: {{ $scheme }}
            periodSeconds: 3
            timeoutSeconds: 3
          # Nodes still send new connections to a pod for a moment after it is told to stop.
          lifecycle:
            preStop:
              exec:
                command: [sleep, "3"]
          {{- include "raftudp.container" (include "raftudp.resourcesForData" (list . $values.resources) | fromYaml) | nindent 10 }}
          # Whole directories: Kubernetes never updates a file that is mounted with subPath.
          volumeMounts:
            {{- include "raftudp.keyMount" $names | nindent 12 }}
            - name: token
              mountPath: /etc/raftudp/token
              readOnly: true
            {{- if $values.tlsSecret }}
            - name: tls
              mountPath: /etc/raftudp/tls
              readOnly: true
            {{- end }}
            {{- if $values.clientCrlSecret }}
            - name: revoked
              mountPath: /etc/raftudp/revoked
              readOnly: true
            {{- end }}
            {{- if $values.usersSecret }}
            - name: users
              mountPath: /etc/raftudp/users
              readOnly: true
            {{- end }}
            {{- with $values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        {{- include "raftudp.keyVolume" $names | nindent 8 }}
        - name: token
          secret:
            secretName: {{ $names.token }}
            defaultMode: 0440
            items:
              - key: token
                path: token
        {{- with $values.tlsSecret }}
        - name: tls
          secret:
            secretName: {{ . }}
            defaultMode: 0440
        {{- end }}
        {{- with $values.clientCrlSecret }}
        - name: revoked
          secret:
            secretName: {{ . }}
            defaultMode: 0440
        {{- end }}
        {{- with $values.usersSecret }}
        - name: users
          secret:
            secretName: {{ . }}
            defaultMode: 0440
        {{- end }}
        {{- with $values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- /* A budget can't protect a single pod. It would only block a drain while that is not Ready. */}}
{{- $hasBudget := and (gt (int $values.replicaCount) 1) (ne (toString $values.disruptionBudget) "false") }}
{{- if and $hasBudget (not .Values.plainManifests) }}
---
apiVersion: {{ include "raftudp.budgetVersion" . }}
kind: PodDisruptionBudget
{{ include "raftudp.metadata" (list . $name (dict "component" $gateway.component)) }}
spec:
  maxUnavailable: 1
  {{- if $isRecent }}
  # These pods have no data, so one that is not Ready may always go.
  unhealthyPodEvictionPolicy: AlwaysAllow
  {{- end }}
  selector:
    matchLabels:
      app: {{ $name }}
{{- end }}
{{- end }}
{{- end }}
