{{- $names := include "raftudp.names" . | fromYaml -}}
{{- $restic := .Values.backup.restic | default dict -}}
{{- if and $restic.repository (not $restic.existingSecret) -}}
{{- include "raftudp.fail" (list $ "backup.restic.repository needs a Secret with RESTIC_PASSWORD. Add --set backup.restic.existingSecret=NAME.") -}}
{{- end -}}
{{- if and $restic.existingSecret (not .Values.backup.enabled) -}}
{{- include "raftudp.fail" (list $ "backup.restic uploads the regular backups, which are off. Add --set backup.enabled=true, or make backup.restic.existingSecret empty.") -}}
{{- end -}}
{{- if .Values.backup.enabled -}}
# Regular backups, on a volume of their own: see raftudp/docs/guides/operate/back-up.md#on-kubernetes.
# Needs Kubernetes 1.21 or later. deploy/backups.sh lists, fetches and restores them.
apiVersion: v1
kind: PersistentVolumeClaim
{{- $kept := dict "helm.sh/resource-policy" "keep" "argocd.argoproj.io/sync-options" "Prune=false" }}
{{ include "raftudp.metadata" (list . (print $names.prefix "-backups") (dict "component" "backup" "annotations" (.Values.plainManifests | ternary dict $kept))) }}
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.backup.storageClass }}
  storageClassName: {{ . }}
  {{- end }}
  resources:
    requests:
      storage: {{ .Values.backup.size }}
---
apiVersion: batch/v1
kind: CronJob
{{ include "raftudp.metadata" (list . (print $names.prefix "-backup") (dict "component" "backup")) }}
spec:
  schedule: {{ .Values.backup.schedule | quote }}
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 3600
  jobTemplate:
    spec:
      backoffLimit: 4
      activeDeadlineSeconds: 3600
      template:
        {{- include "raftudp.podMetadata" (list . (print $names.prefix "-backup") "backup" .Values.backup) | nindent 8 }}
        spec:
          {{- with .Values.backup.serviceAccountName }}
          serviceAccountName: {{ . }}
          {{- end }}
          automountServiceAccountToken: false
          restartPolicy: Never
          {{- include "raftudp.pod" . | nindent 10 }}
          containers:
            - name: backup
              {{- include "raftudp.clientImage" . | nindent 14 }}
              # A backup that was interrupted leaves no file under its name.
              command:
                - sh
                - -ec
                - |
                  {{- if $restic.existingSecret }}
                  for _ in $(seq 120); do [ -e /opt/restic/restic ] || sleep 1; done
                  [ -e /opt/restic/restic ] || echo "restic is missing. Check that the node can pull backup.restic.image."
                  PATH=$PATH:/opt/restic raftudp offsite-backup --keep "$KEEP" /backups
                  {{- else }}
                  raftudp backup "/backups/raftudp-$(date -u +%Y%m%dT%H%M%SZ)"
                  {{- end }}
                  raftudp rotate-backups --keep "$KEEP" /backups
                  ls -l /backups
              env:
                - name: KEEP
                  value: {{ .Values.backup.keep | quote }}
                {{- include "raftudp.env.overdue" . | nindent 16 }}
                {{- include "raftudp.env.client" $names | nindent 16 }}
              {{- if $restic.existingSecret }}
                # restic's memory grows with the number of processors that it uses.
                - name: GOMAXPROCS
                  value: "2"
                {{- with $restic.repository }}
                - name: RESTIC_REPOSITORY
                  value: {{ quote . }}
                {{- end }}
                {{- with $restic.replaces }}
                - name: RAFTUDP_REPLACES
                  value: {{ quote . }}
                {{- end }}
                {{- if $restic.caSecret }}
                - name: RESTIC_CACERT
                  value: /etc/raftudp/restic-ca/ca.crt
                {{- end }}
              # If a Secret is missing, the local backup is still made, and the upload fails.
              envFrom:
                - secretRef:
                    name: {{ quote $restic.existingSecret }}
                    optional: true
              {{- end }}
              {{- include "raftudp.container" .Values.backup.resources | nindent 14 }}
              volumeMounts:
                {{- include "raftudp.keyMount" $names | nindent 16 }}
                - name: backups
                  mountPath: /backups
                {{- if $restic.existingSecret }}
                - name: restic
                  mountPath: /opt/restic
                  readOnly: true
                - name: scratch
                  mountPath: /tmp
                - name: restic-settings
                  mountPath: /etc/raftudp/restic
                  readOnly: true
                {{- if $restic.caSecret }}
                - name: restic-ca
                  mountPath: /etc/raftudp/restic-ca
                  readOnly: true
                {{- end }}
                {{- end }}
            {{- if $restic.existingSecret }}
            {{- /* The defaults are here, because `helm upgrade --reuse-values` does not add new ones. */}}
            {{- $image := merge (dict) ($restic.image | default dict) (dict "repository" "docker.io/restic/restic" "tag" "0.19.1") }}
            # restic is one static program, so it also runs in raftudp's image. As an init container,
            # this would stop the local backup too if its image can't be pulled.
            - name: restic
              {{- include "raftudp.image" (dict "Values" (dict "image" $image "global" .Values.global)) | nindent 14 }}
              command: [sh, -ec, 'cp "$(command -v restic)" /opt/restic/part; mv /opt/restic/part /opt/restic/restic']
              {{- include "raftudp.container" .Values.backup.resources | nindent 14 }}
              volumeMounts:
                - name: restic
                  mountPath: /opt/restic
            {{- end }}
          volumes:
            {{- include "raftudp.keyVolume" $names | nindent 12 }}
            - name: backups
              persistentVolumeClaim:
                claimName: {{ $names.prefix }}-backups
            {{- if $restic.existingSecret }}
            - name: restic
              emptyDir: {}
            - name: scratch
              emptyDir: {}
            - name: restic-settings
              secret:
                secretName: {{ quote $restic.existingSecret }}
                defaultMode: 0440
                optional: true
            {{- with $restic.caSecret }}
            - name: restic-ca
              secret:
                secretName: {{ quote . }}
                optional: true
                items:
                  - key: ca.crt
                    path: ca.crt
            {{- end }}
            {{- end }}
---
# Tells the cluster to expect backups, so that `raftudp why` reports a CronJob that never runs.
{{ include "raftudp.job" (list . (print $names.prefix "-expect") "raftudp.expectPod") }}
{{- /* Plain manifests can't leave this Job out later, and each new run would take the volume again. */}}
{{- if not .Values.plainManifests }}
{{- $claim := lookup "v1" "PersistentVolumeClaim" .Release.Namespace (print $names.prefix "-backups") }}
{{- if ne (dig "status" "phase" "" $claim) "Bound" }}
---
# Many storage classes bind a claim only when a pod mounts it, and `helm --wait` waits for that.
{{ include "raftudp.job" (list . (print $names.prefix "-bind") "raftudp.bindPod") }}
{{- end }}
{{- end }}
{{- end }}

{{- define "raftudp.env.overdue" -}}
- name: RAFTUDP_OVERDUE_AFTER
  value: {{ (.Values.prometheusRule).backupAgeHours | default 26 | int | min 8760 }}h
{{- end }}

{{- define "raftudp.expectPod" -}}
{{- $names := include "raftudp.names" . | fromYaml -}}
{{ include "raftudp.podMetadata" (list . (print $names.prefix "-backup") "backup" .Values.backup) }}
spec:
  automountServiceAccountToken: false
  restartPolicy: OnFailure
  {{- include "raftudp.pod" . | nindent 2 }}
  containers:
    - name: expect
      {{- include "raftudp.clientImage" . | nindent 6 }}
      # The command fails until the cluster is created.
      command:
        - sh
        - -c
        - |
          until raftudp expect-backups{{ if (.Values.backup.restic).existingSecret }} --offsite{{ end }}; do sleep 5; done
      env:
        {{- include "raftudp.env.overdue" . | nindent 8 }}
        {{- include "raftudp.env.client" $names | nindent 8 }}
      {{- include "raftudp.container" .Values.setup.resources | nindent 6 }}
      volumeMounts:
        {{- include "raftudp.keyMount" $names | nindent 8 }}
  volumes:
    {{- include "raftudp.keyVolume" $names | nindent 4 }}
{{- end }}

{{- /* This pod must wait for nothing, or it could keep the volume from a restore. */}}
{{- define "raftudp.bindPod" -}}
{{- $names := include "raftudp.names" . | fromYaml -}}
{{ include "raftudp.podMetadata" (list . (print $names.prefix "-backup") "backup" .Values.backup) }}
spec:
  automountServiceAccountToken: false
  restartPolicy: OnFailure
  {{- include "raftudp.pod" . | nindent 2 }}
  containers:
    - name: bind
      {{- include "raftudp.image" . | nindent 6 }}
      command: ["true"]
      {{- include "raftudp.container" .Values.setup.resources | nindent 6 }}
      volumeMounts:
        - name: backups
          mountPath: /backups
  volumes:
    - name: backups
      persistentVolumeClaim:
        claimName: {{ $names.prefix }}-backups
{{- end }}
