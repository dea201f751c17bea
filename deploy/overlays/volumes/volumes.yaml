# Made from deploy/chart by deploy/render.py.
- op: add
  path: /spec/template/spec/containers/0/env/-
  value:
    name: RAFTUDP_DATA_DIRECTORY
    value: /data
- op: add
  path: /spec/template/spec/containers/0/volumeMounts/-
  value:
    name: raft
    mountPath: /data
- op: add
  path: /spec/volumeClaimTemplates
  value:
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata:
      name: raft
    spec:
      accessModes:
      - ReadWriteOnce
      storageClassName: do-block-storage
      resources:
        requests:
          storage: 5Gi
