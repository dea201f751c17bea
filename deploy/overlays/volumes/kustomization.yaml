# The base with a volume for each replica, which then keeps its identity and data: kubectl apply -k
# deploy/overlays/volumes
# The storage class is that of DigitalOcean; deploy/deployCluster.sh takes others as options.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../base
patches:
  - path: volumes.yaml
    target:
      kind: StatefulSet
      name: ss
  # With volumes, the Job must refuse replicas that have no data directory.
  - patch: |-
      apiVersion: batch/v1
      kind: Job
      metadata: {name: raftudp-founding}
      spec:
        template:
          spec:
            containers:
              - name: init
                env: [{name: RAFTUDP_IN_MEMORY, $patch: delete}]
