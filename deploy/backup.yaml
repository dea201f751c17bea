# Made from deploy/chart by deploy/render.py.
# Regular backups, on a volume of their own: see raftudp/docs/guides/operate/back-up.md#on-kubernetes.
# Needs Kubernetes 1.21 or later. deploy/backups.sh lists, fetches and restores them.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: raftudp-backups
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      storage: 5Gi
---
# Tells the cluster to expect backups, so that `raftudp why` reports a CronJob that never runs.
apiVersion: batch/v1
kind: Job
metadata:
  name: raftudp-expect
  labels:
    app: raftudp-expect
spec:
  # Repeated until it succeeds: an image or a node may be missing for hours.
  backoffLimit: 1000000
  # Removed after this time, so that changed manifests can be applied: a Job can't be changed.
  ttlSecondsAfterFinished: 900
  template:
    metadata:
      labels:
        app: raftudp-backup
        raftudp-client: "true"
        sidecar.istio.io/inject: "false"
      annotations:
        linkerd.io/inject: disabled
    spec:
      automountServiceAccountToken: false
      restartPolicy: OnFailure
      securityContext:
        fsGroup: 10001
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: expect
          image: localhost:5001/cliente:latest
          # The command fails until the cluster is created.
          command:
            - sh
            - -c
            - |
              until raftudp expect-backups; do sleep 5; done
          env:
            - name: RAFTUDP_OVERDUE_AFTER
              value: 26h
            - name: RAFTUDP_SERVERS
              valueFrom:
                configMapKeyRef:
                  name: raftudp-settings
                  key: RAFTUDP_SERVERS
            - name: RAFTUDP_KEY_FILE
              value: /etc/raftudp/key/key
          resources:
            limits:
              memory: 128Mi
            requests:
              cpu: 10m
              memory: 32Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: key
              mountPath: /etc/raftudp/key
              readOnly: true
      volumes:
        - name: key
          secret:
            secretName: raftudp-key
            defaultMode: 0440
            items:
              - key: key
                path: key
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: raftudp-backup
spec:
  schedule: "15 2 * * *"
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 3600
  jobTemplate:
    spec:
      backoffLimit: 4
      activeDeadlineSeconds: 3600
      template:
        metadata:
          labels:
            app: raftudp-backup
            raftudp-client: "true"
            sidecar.istio.io/inject: "false"
          annotations:
            linkerd.io/inject: disabled
        spec:
          automountServiceAccountToken: false
          restartPolicy: Never
          securityContext:
            fsGroup: 10001
            runAsGroup: 10001
            runAsNonRoot: true
            runAsUser: 10001
            seccompProfile:
              type: RuntimeDefault
          containers:
            - name: backup
              image: localhost:5001/cliente:latest
              # A backup that was interrupted leaves no file under its name.
              command:
                - sh
                - -ec
                - |
                  raftudp backup "/backups/raftudp-$(date -u +%Y%m%dT%H%M%SZ)"
                  raftudp rotate-backups --keep "$KEEP" /backups
                  ls -l /backups
              env:
                - name: KEEP
                  value: "14"
                - name: RAFTUDP_OVERDUE_AFTER
                  value: 26h
                - name: RAFTUDP_SERVERS
                  valueFrom:
                    configMapKeyRef:
                      name: raftudp-settings
                      key: RAFTUDP_SERVERS
                - name: RAFTUDP_KEY_FILE
                  value: /etc/raftudp/key/key
              resources:
                limits:
                  memory: 512Mi
                requests:
                  cpu: 10m
                  memory: 64Mi
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities:
                  drop: [ALL]
              volumeMounts:
                - name: key
                  mountPath: /etc/raftudp/key
                  readOnly: true
                - name: backups
                  mountPath: /backups
          volumes:
            - name: key
              secret:
                secretName: raftudp-key
                defaultMode: 0440
                items:
                  - key: key
                    path: key
            - name: backups
              persistentVolumeClaim:
                claimName: raftudp-backups
