# Made from deploy/chart by deploy/render.py.
# Creates the Secret raftudp-key with the cluster key, unless there is one.
apiVersion: batch/v1
kind: Job
metadata:
  name: raftudp-key
  labels:
    app: raftudp-key
spec:
  # Repeated until it succeeds: an image or a node may be missing for hours.
  backoffLimit: 1000000
  # Removed after this time, so that changed manifests can be applied: a Job can't be changed.
  ttlSecondsAfterFinished: 900
  template:
    metadata:
      labels:
        app: raftudp-key
        sidecar.istio.io/inject: "false"
      annotations:
        linkerd.io/inject: disabled
    spec:
      serviceAccountName: raftudp-key
      automountServiceAccountToken: true
      restartPolicy: OnFailure
      securityContext:
        fsGroup: 10001
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: keygen
          image: servidor
          args: [keygen, "secret:$(NAMESPACE)/raftudp-key"]
          env:
            - name: NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: RAFTUDP_SERVERS
              valueFrom:
                configMapKeyRef:
                  name: raftudp-settings
                  key: RAFTUDP_SERVERS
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
---
# Creates the cluster when all replicas answer, and the ConfigMap raftudp-marker, which records that.
# If it runs again, it changes nothing. It writes the marker again if that is lost.
apiVersion: batch/v1
kind: Job
metadata:
  name: raftudp-founding
  labels:
    app: raftudp-founding
spec:
  # Repeated until it succeeds: an image or a node may be missing for hours.
  backoffLimit: 1000000
  # Removed after this time, so that changed manifests can be applied: a Job can't be changed.
  ttlSecondsAfterFinished: 900
  template:
    metadata:
      labels:
        app: raftudp-founding
        raftudp-client: "true"
        sidecar.istio.io/inject: "false"
      annotations:
        linkerd.io/inject: disabled
    spec:
      serviceAccountName: raftudp-operator
      automountServiceAccountToken: true
      restartPolicy: OnFailure
      securityContext:
        fsGroup: 10001
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: init
          image: servidor
          args: [init, --timeout, "300"]
          env:
            - name: NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: RAFTUDP_SERVERS
              valueFrom:
                configMapKeyRef:
                  name: raftudp-settings
                  key: RAFTUDP_SERVERS
            - name: RAFTUDP_KEY_FILE
              value: /etc/raftudp/key/key
            - name: RAFTUDP_MARKER
              value: configmap:$(NAMESPACE)/raftudp-marker
            - name: RAFTUDP_IN_MEMORY
              value: "true"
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
