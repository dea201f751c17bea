# Made from deploy/chart by deploy/render.py.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: raftudp-replica
automountServiceAccountToken: false
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: raftudp-operator
automountServiceAccountToken: false
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: raftudp-key
automountServiceAccountToken: false
---
# Access rights at the API server: see raftudp/docs/reference/kubernetes.md#pods. Each account has one Role.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: raftudp-replica
rules:
  # The leader writes the members into the marker. `init` and `recover` change it too, and work in a
  # replica's pod, because the shell's pod may be gone.
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [raftudp-marker]
    verbs: [get, update]
  # A replica that is told to stop asks whether the StatefulSet is scaled down or removed. It watches
  # it all the time, because its rights may be deleted before it is told to stop.
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [ss]
    verbs: [get, watch]
  # To see whether a replica runs, and why not.
  - apiGroups: [""]
    resources: [pods]
    resourceNames: [ss-0, ss-1, ss-2, ss-3, ss-4, ss-5, ss-6]
    verbs: [get]
  # To see whether this namespace is being deleted.
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [get]
  - apiGroups: [""]
    resources: [events]
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: raftudp-operator
rules:
  # The leader writes the members into the marker. `init` and `recover` change it too, and work in a
  # replica's pod, because the shell's pod may be gone.
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [raftudp-marker]
    verbs: [get, update]
  # A replica that is told to stop asks whether the StatefulSet is scaled down or removed. It watches
  # it all the time, because its rights may be deleted before it is told to stop.
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [ss]
    verbs: [get]
  # To see whether a replica runs, and why not.
  - apiGroups: [""]
    resources: [pods]
    resourceNames: [ss-0, ss-1, ss-2, ss-3, ss-4, ss-5, ss-6]
    verbs: [get]
  # For the marker. A right to create can't be limited to one name.
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [create]
  # After a wrong image or setting is corrected, Kubernetes waits for the old pods that do not run.
  - apiGroups: [""]
    resources: [pods]
    resourceNames: [ss-0, ss-1, ss-2, ss-3, ss-4, ss-5, ss-6]
    verbs: [delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: raftudp-key
rules:
  # To see whether a replica runs, and why not.
  - apiGroups: [""]
    resources: [pods]
    resourceNames: [ss-0, ss-1, ss-2, ss-3, ss-4, ss-5, ss-6]
    verbs: [get]
  - apiGroups: [""]
    resources: [secrets]
    resourceNames:
      - raftudp-key
      - raftudp-application-key
      - raftudp-admin-token
    verbs: [get, update]
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: raftudp-replica
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: raftudp-replica
subjects:
  - kind: ServiceAccount
    name: raftudp-replica
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: raftudp-operator
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: raftudp-operator
subjects:
  - kind: ServiceAccount
    name: raftudp-operator
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: raftudp-key
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: raftudp-key
subjects:
  - kind: ServiceAccount
    name: raftudp-key
