## The cluster

# The number of replicas, up to 7.
replicaCount: 3

# The pause between two replicas in a rollout, during which old addresses expire from DNS caches.
# Kubernetes before 1.34 ignores it.
minReadySeconds: 0

# The target `servidor` of the Dockerfile. All pods use it.
image:
  repository: localhost:5001/servidor
  # The image's tag. Use a version, because `latest` can't be rolled back.
  tag: latest
  # sha256:..., used instead of the tag.
  digest: ""
  # Default: that of Kubernetes.
  pullPolicy: ""
# For example `[{name: my-registry}]`.
imagePullSecrets: []

global:
  # Replaces the registry in image.repository.
  imageRegistry: ""
  # Added to imagePullSecrets.
  imagePullSecrets: []

# The prefix of all names. Default: RELEASE-raftudp, or RELEASE if that contains "raftudp". Two
# aliases in a parent chart need different ones.
fullnameOverride: ""

# For all objects. Changing the labels restarts the replicas.
commonLabels: {}
commonAnnotations: {}

persistence:
  # Required. `true` gives each replica a volume. With `false`, data is lost if most pods are killed
  # at once. Of these three values, only the size can change later.
  enabled:
  # Default: the cluster's default.
  storageClass: ""
  # For each volume.
  size: 5Gi

# For each replica. The memory limit determines the data limit. There is no CPU limit, because a
# throttled replica misses heartbeats.
resources:
  requests:
    cpu: 100m
    memory: 128Mi
  limits:
    memory: 1Gi

# Memory for the history of changes. Default: a quarter of the data limit, and at least 80MiB. More
# needs a higher memory limit.
historySize: ""

# A Secret with the cluster key in `key`. Default: NAME-key.
existingSecret: ""

# `json` or `text`. RAFTUDP_LOG_FORMAT in extraEnv overrides it.
logFormat: json

# The replicas' settings, such as `[{name: RAFTUDP_LOG_LEVEL, value: debug}]`.
extraEnv: []

machine:
  # Your state machine, as MODULE:CLASS.
  class: ""
  # A ConfigMap with its files, unless the image has them.
  configMap: ""

## Pods

# For the replicas, which by default prefer different nodes and zones.
podLabels: {}
podAnnotations: {}
affinity: {}
topologySpreadConstraints: []
extraVolumes: []
extraVolumeMounts: []

serviceAccount:
  # Creates the replicas' account. An existing one also gets the needed rights.
  create: true
  # For that account. The default name is NAME-replica.
  name: ""
  annotations: {}

# For all pods.
nodeSelector: {}
tolerations: []
priorityClassName: ""
# For all pods.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  seccompProfile:
    type: RuntimeDefault

## The HTTP gateway

# Creates the Deployment and Service NAME-http.
gateway:
  enabled: true
  # Use two or more if applications depend on it.
  replicaCount: 1
  # A Secret with the administrator's token in `token`, for both gateways. Default:
  # NAME-admin-token.
  existingSecret: ""
  # A kubernetes.io/tls Secret, which turns TLS on.
  tlsSecret: ""
  # A Secret with `users.toml` and its password files.
  usersSecret: ""
  # With two or more pods: evict one at a time.
  disruptionBudget: true
  # For its pods, which by default prefer different nodes and zones.
  affinity: {}
  topologySpreadConstraints: []
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []
  podLabels: {}
  podAnnotations: {}
  serviceAccountName: ""
  # Its Service.
  service:
    type: ClusterIP
    port: 8080
    annotations: {}
  # Creates an Ingress.
  ingress:
    enabled: false
    # The host is required. Without a TLS Secret, tokens travel unencrypted.
    host: ""
    className: ""
    tlsSecret: ""
    annotations: {}
  # `auto` is the replicas' limit, and at least 512Mi.
  resources:
    requests:
      cpu: 20m
      memory: 96Mi
    limits:
      memory: auto

## etcd's API

# Creates the Deployment and Service NAME-etcd.
etcd:
  enabled: false
  # The number of pods.
  replicaCount: 2
  # The token or user whose rights anonymous callers get. By default they are refused.
  anonymousToken: ""
  # A kubernetes.io/tls Secret, which turns TLS on.
  tlsSecret: ""
  # Accepts, besides passwords, certificates signed by ca.crt in that Secret. The common name is the
  # user.
  clientCertificates: false
  # Requires a certificate signed by ca.crt. It needs usersSecret or anonymousToken.
  clientCertAuth: false
  # A Secret with a revocation list in `ca.crl`.
  clientCrlSecret: ""
  # As for `gateway`.
  usersSecret: ""
  # As for `gateway`.
  disruptionBudget: true
  # As for `gateway`.
  affinity: {}
  topologySpreadConstraints: []
  # Memory for large answers, such as 200MiB. A larger answer is refused. Default: half of the
  # memory limit that is left after 160 MiB.
  answerMemory: ""
  # Like etcd's --max-txn-ops. 0 means 128.
  maxTxnOps: 0
  # For its pods.
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []
  podLabels: {}
  podAnnotations: {}
  serviceAccountName: ""
  # Its Service.
  service:
    type: ClusterIP
    port: 2379
    annotations: {}
  # As for `gateway`.
  resources:
    requests:
      cpu: 20m
      memory: 96Mi
    limits:
      memory: auto

## The shell and the Secrets

applicationKey:
  # Existing namespaces that also get the Secret NAME-application-key.
  namespaces: []

# Creates a pod for the administrator's shell. Commands also work in the replicas' pods.
shell:
  enabled: true
  # The limit of /tmp, on the node's disk. Default: 10Gi, or 64Mi in plain manifests.
  temporarySize: ""
  # For its pod.
  podLabels: {}
  podAnnotations: {}
  # As for `gateway`. With less CPU, the shell can take minutes to start on a busy node.
  resources:
    requests:
      cpu: 200m
      memory: 64Mi
    limits:
      memory: auto

setup:
  # For the pods that create the Secrets and the cluster.
  podLabels: {}
  podAnnotations: {}
  # Grants the right to create any Secret. If false, create the Secrets yourself.
  createSecrets: true
  # For each container.
  resources:
    requests:
      cpu: 10m
      memory: 32Mi
    limits:
      memory: 128Mi

## Backups

# Regular backups to the volume NAME-backups, which `helm uninstall` keeps. Needs Kubernetes 1.21.
backup:
  enabled: false
  # If it is not daily, raise prometheusRule.backupAgeHours.
  schedule: 15 2 * * *
  # How many backups are kept.
  keep: 14
  restic:
    # A Secret with restic's variables, such as RESTIC_PASSWORD. It turns encrypted uploads on: see
    # raftudp/docs/guides/operate/back-up.md.
    existingSecret: ""
    # Such as `s3:https://s3.example.com/backups/raftudp`. Default: RESTIC_REPOSITORY in the Secret.
    repository: ""
    # A Secret with the repository's private CA in `ca.crt`.
    caSecret: ""
    # The ID of a lost cluster whose repository this one takes over.
    replaces: ""
    # With the fields of `image`. Default: docker.io/restic/restic:0.19.1.
    image: {}
  # For the Job's pod.
  podLabels: {}
  podAnnotations: {}
  serviceAccountName: ""
  # Default: the cluster's default.
  storageClass: ""
  # The volume's size.
  size: 5Gi
  # For the Job's pod.
  resources:
    requests:
      cpu: 10m
      memory: 64Mi
    limits:
      memory: 512Mi

## Monitoring

# Collects all metrics. Needs the Prometheus Operator.
serviceMonitor:
  enabled: false
  # The scrape interval.
  interval: 15s
  # Your Prometheus may require one, such as `release: prometheus`.
  labels: {}

# Installs the alerts. Needs serviceMonitor.
prometheusRule:
  enabled: false
  # As for serviceMonitor.
  labels: {}
  # Alerts to leave out, for example `[RaftudpSlowDisk]`.
  disabled: []
  # With backup.enabled, RaftudpBackupTooOld and `why` report this many hours without a backup.
  backupAgeHours: 26

# Puts the dashboard, which shows all clusters, into a ConfigMap.
grafanaDashboard:
  enabled: false
  # The label by which Grafana's sidecar finds it.
  labels:
    grafana_dashboard: "1"

## Network

# Only members, and pods with the label `raftudp-client: "true"`, reach the replicas.
networkPolicy:
  enabled: true
  # Who may read the replicas' metrics, if serviceMonitor is enabled.
  metricsFrom: [{namespaceSelector: {}, podSelector: {matchLabels: {app.kubernetes.io/name: prometheus}}}]
  # Further rules, as in `spec.ingress` of a NetworkPolicy.
  extraIngress: []

## Upgrades and plain manifests

# Upgrade although that can lose data: see raftudp/docs/reference/kubernetes.md#checks-before-an-upgrade.
force: false

# Use the names of deployCluster.sh: ss, ss-service, c1, raftudp-... and the label app=rep.
scriptNames: false

# Writes manifests for `kubectl apply`, without a namespace.
plainManifests: false
