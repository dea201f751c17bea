{{- $names := include "raftudp.names" . | fromYaml -}}
{{- if .Values.backup.enabled -}}
# Regular backups, on a volume of their own: see "Back up and restore" in deploy/README.md.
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
                  raftudp backup "/backups/raftudp-$(date -u +%Y%m%dT%H%M%SZ)"
                  ls -1 /backups/raftudp-* | sort -r | tail -n "+$((KEEP + 1))" | xargs -r rm --
                  ls -l /backups
              env:
                - name: KEEP
                  value: {{ .Values.backup.keep | quote }}
                {{- include "raftudp.env.client" $names | nindent 16 }}
              {{- include "raftudp.container" .Values.backup.resources | nindent 14 }}
              volumeMounts:
                {{- include "raftudp.keyMount" $names | nindent 16 }}
                - name: backups
                  mountPath: /backups
          volumes:
            {{- include "raftudp.keyVolume" $names | nindent 12 }}
            - name: backups
              persistentVolumeClaim:
                claimName: {{ $names.prefix }}-backups
{{- end }}
