# Made from deploy/chart by deploy/render.py.
# Limits evictions, for example when nodes are drained, to one replica at a time. No manifest of a
# PodDisruptionBudget works in all versions of Kubernetes: up to 1.20 they have only policy/v1beta1,
# since 1.25 only policy/v1. So this Job creates it, in the version that the cluster has. It is
# removed with the StatefulSet. To change it: kubectl edit poddisruptionbudget raftudp
apiVersion: v1
kind: ServiceAccount
metadata:
  name: raftudp-budget
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: raftudp-budget
rules:
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [ss]
    verbs: [get]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: raftudp-budget
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: raftudp-budget
subjects:
  - kind: ServiceAccount
    name: raftudp-budget
---
apiVersion: batch/v1
kind: Job
metadata:
  name: raftudp-budget
  labels:
    app: raftudp-budget
spec:
  # Repeated until it succeeds: an image or a node may be missing for hours.
  backoffLimit: 1000000
  # Removed after this time, so that changed manifests can be applied: a Job can't be changed.
  ttlSecondsAfterFinished: 900
  template:
    metadata:
      labels:
        app: raftudp-budget
        sidecar.istio.io/inject: "false"
      annotations:
        linkerd.io/inject: disabled
    spec:
      serviceAccountName: raftudp-budget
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
        - name: budget
          image: servidor
          args: [disruption-budget, $(NAMESPACE)/ss]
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
