{{/* The pod of a replica. Each change of it restarts the replicas. */}}
{{- define "raftudp.replicaPod" -}}
{{- $names := include "raftudp.names" . | fromYaml -}}
{{ include "raftudp.podMetadata" (list . $names.label "replica" .Values) }}
spec:
  serviceAccountName: {{ $names.replicaAccount }}
  automountServiceAccountToken: true
  # A week, and longer than RAFTUDP_LAST_COPY_TIMEOUT. A replica usually ends within seconds. It
  # takes longer only while the quorum needs the data in its memory, so that a rollout does not
  # delete that. `kubectl describe pod` says so.
  terminationGracePeriodSeconds: 604800
  # So a replica is not process 1: for that, the kernel ignores SIGTERM until there is a handler.
  shareProcessNamespace: true
  {{- include "raftudp.pod" . | nindent 2 }}
  affinity:
    {{- with .Values.affinity }}
    {{- toYaml . | nindent 4 }}
    {{- else }}
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 100
          podAffinityTerm:
            topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels:
                app: {{ $names.label }}
    {{- end }}
  topologySpreadConstraints:
    {{- with .Values.topologySpreadConstraints }}
    {{- toYaml . | nindent 4 }}
    {{- else }}
    - maxSkew: 1
      topologyKey: topology.kubernetes.io/zone
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels:
          app: {{ $names.label }}
    {{- end }}
  containers:
    - name: servidor
      {{- include "raftudp.image" . | nindent 6 }}
      # Replicas read the marker from a file. The variable RAFTUDP_MARKER is for commands that are
      # run in this pod, as `kubectl exec {{ $names.statefulSet }}-0 -- raftudp recover`, which also write it.
      args: [serve, --marker, /etc/raftudp/marker/marker]
      # After a failure, the status of the pod has the end of the log, which `raftudp why` quotes.
      terminationMessagePolicy: FallbackToLogsOnError
      env:
        {{- include "raftudp.env.administrator" $names | nindent 8 }}
        - name: RAFTUDP_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: POD_UID
          valueFrom:
            fieldRef:
              fieldPath: metadata.uid
        # With the namespace, so that clients in other namespaces find the leader.
        - name: RAFTUDP_ADDRESS
          value: $(RAFTUDP_NAME).{{ $names.service }}.$(NAMESPACE).svc:6000
        - name: RAFTUDP_LISTEN
          value: "[::]:6000"
        - name: RAFTUDP_HTTP
          value: "[::]:8080"
        {{- $defaults := dict "RAFTUDP_ON_STOP" "auto" "RAFTUDP_LOG_FORMAT" (.Values.logFormat | default "json") }}
        {{- $_ := set $defaults "RAFTUDP_STOP_TIMEOUT" "285" }}
        {{- $_ := set $defaults "RAFTUDP_LAST_COPY_TIMEOUT" "604785" }}
        {{- with .Values.historySize }}{{ $_ := set $defaults "RAFTUDP_HISTORY_BYTES_MAXIMUM" . }}{{ end }}
        {{- with .Values.machine.class }}{{ $_ := set $defaults "RAFTUDP_MACHINE" . }}{{ end }}
        {{- if .Values.machine.configMap }}{{ $_ := set $defaults "PYTHONPATH" "/etc/raftudp/machine" }}{{ end }}
        {{- include "raftudp.env.settings" (list $defaults .Values.extraEnv) | nindent 8 }}
        {{- if .Values.persistence.enabled }}
        - name: RAFTUDP_DATA_DIRECTORY
          value: /data
        {{- end }}
      ports:
        - name: servidor-port
          containerPort: 6000
          protocol: UDP
        - name: http
          containerPort: 8080
          protocol: TCP
      # Half an hour: a replica is live when it has loaded its disk. If it were killed before that,
      # it would start again from the beginning. If it can't load the disk, it ends by itself.
      startupProbe:
        httpGet:
          path: /livez
          port: http
        periodSeconds: 1
        failureThreshold: 1800
      livenessProbe:
        httpGet:
          path: /livez
          port: http
        periodSeconds: 5
        timeoutSeconds: 3
        failureThreshold: 6
      readinessProbe:
        httpGet:
          path: /readyz
          port: http
        periodSeconds: 1
        timeoutSeconds: 2
      {{- include "raftudp.container" .Values.resources | nindent 6 }}
      volumeMounts:
        {{- include "raftudp.keyMount" $names | nindent 8 }}
        - name: marker
          mountPath: /etc/raftudp/marker
          readOnly: true
        {{- if .Values.machine.configMap }}
        - name: machine
          mountPath: /etc/raftudp/machine
          readOnly: true
        {{- end }}
        {{- if .Values.persistence.enabled }}
        - name: raft
          mountPath: /data
        {{- end }}
        {{- with .Values.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumes:
    {{- include "raftudp.keyVolume" $names | nindent 4 }}
    - name: marker
      configMap:
        name: {{ $names.prefix }}-marker
        optional: true
    {{- with .Values.machine.configMap }}
    - name: machine
      configMap:
        name: {{ . }}
    {{- end }}
    {{- with .Values.extraVolumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}

{{/* A checksum of that pod, without its comments. */}}
{{- define "raftudp.replicaChecksum" -}}
{{ include "raftudp.replicaPod" . | fromYaml | toJson | sha256sum }}
{{- end }}
