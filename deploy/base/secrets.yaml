# Made from deploy/chart by deploy/render.py.
# Keeps the application key in the Secret raftudp-application-key up to date when the cluster key
# changes, and creates the administrator's token for the gateway.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: raftudp-secrets
  labels:
    app: raftudp-secrets
spec:
  replicas: 1
  selector:
    matchLabels:
      app: raftudp-secrets
  template:
    metadata:
      labels:
        app: raftudp-secrets
      annotations:
        kubectl.kubernetes.io/default-container: secrets
        raftudp/chart-version: 0.15.0
    spec:
      serviceAccountName: raftudp-key
      automountServiceAccountToken: true
      terminationGracePeriodSeconds: 1
      securityContext:
        fsGroup: 10001
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: secrets
          image: servidor
          args:
            - sync-secrets
            - --cluster-key=$(NAMESPACE)/raftudp-key
            - --application-key=$(NAMESPACE)/raftudp-application-key
            - --token=$(NAMESPACE)/raftudp-admin-token
          env:
            - name: NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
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
