## The cluster

# Up to 7. Three replicas tolerate one failure, five two, seven three.
replicaCount: 3

# The target `servidor` of the Dockerfile. All pods use it.
image:
  repository: localhost:5001/servidor
  # The image's tag.
  tag: latest
  # sha256:..., used instead of the tag.
  digest: ""
  # Default: that of Kubernetes.
  pullPolicy: ""
# Secrets for a private registry, for example `[{name: my-registry}]`.
imagePullSecrets: []

# Values that a parent chart gives to all its dependencies.
global:
  # Replaces the registry in image.repository.
  imageRegistry: ""
  # Added to imagePullSecrets. For example `[my-registry]`.
  imagePullSecrets: []

# The beginning of all names. Default: RELEASE-raftudp, or RELEASE if that contains "raftudp".
# If a parent chart has this chart twice, set it for one of the aliases or for both.
fullnameOverride: ""

# For all objects. The labels are also for all pods, so a change of them restarts the replicas.
commonLabels: {}
commonAnnotations: {}

# A volume for each replica. Without volumes, the data is lost if a majority of the pods is killed
# at the same time. Only the size can be changed later: `helm upgrade` then shows the steps.
persistence:
  enabled: false
  # Default: the cluster's default class.
  storageClass: ""
  # Of each volume.
  size: 5Gi

# Of each replica. The data may take 40 % of the memory limit that is left after 160 MiB.
# There is no CPU limit, because a throttled replica misses heartbeats.
resources:
  requests:
    cpu: 100m
    memory: 128Mi
  limits:
    memory: 1Gi

# Memory for the history of changes, such as 200MiB. Default: a quarter of what the data may take,
# and at least 80 MiB. A larger one needs a higher memory limit.
historySize: ""

# A Secret with the cluster key in its field `key`. Default: a Job creates NAME-key.
existingSecret: ""

# Logs of replicas and gateways: `json` for log collectors, or `text` for people.
logFormat: json

# Settings of the replicas, for example `[{name: RAFTUDP_LOG_LEVEL, value: debug}]`.
extraEnv: []

# Your own state machine.
machine:
  # MODULE:CLASS, for example bank:Bank.
  class: ""
  # A ConfigMap with its Python files. Leave it empty if they are in the image.
  configMap: ""

## Pods

# For the replicas' pods.
podLabels: {}
podAnnotations: {}
# By default the replicas prefer different nodes and zones.
affinity: {}
topologySpreadConstraints: []
# For the replicas, as in `volumes` and `volumeMounts` of a pod.
extraVolumes: []
extraVolumeMounts: []

# The replicas' service account. The chart gives it the rights that they need.
serviceAccount:
  # Set false if it exists already.
  create: true
  # Its name. Default: NAME-replica.
  name: ""
  # For the account.
  annotations: {}

# For all pods.
nodeSelector: {}
tolerations: []
priorityClassName: ""
# For all pods. It meets the Pod Security Standard `restricted`.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  seccompProfile:
    type: RuntimeDefault

## The HTTP gateway

# The HTTP gateway: the Deployment and the Service NAME-http.
gateway:
  enabled: true
  # The number of pods. Use two or more if applications depend on it.
  replicaCount: 1
  # A Secret with the administrator's token in its field `token`. Default: NAME-admin-token.
  existingSecret: ""
  # A Secret of the type kubernetes.io/tls. With it, the gateway serves HTTPS.
  # The pods use a renewed certificate without a restart.
  tlsSecret: ""
  # A Secret with declared users in its field `users.toml`, and with the files of their passwords.
  # The pods follow its changes.
  usersSecret: ""
  # With two or more pods: evict one at a time.
  disruptionBudget: true
  # By default the pods prefer different nodes and zones.
  affinity: {}
  topologySpreadConstraints: []
  # For its pods.
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []
  podLabels: {}
  podAnnotations: {}
  # An account that exists. The gateway needs no rights, and gets no token.
  serviceAccountName: ""
  # Its Service.
  service:
    type: ClusterIP
    port: 8080
    annotations: {}
  # An Ingress for callers outside the cluster.
  ingress:
    enabled: false
    # Its host name, which is required, and its class.
    host: ""
    className: ""
    # A Secret of the type kubernetes.io/tls for this host. Without it, tokens travel unencrypted.
    tlsSecret: ""
    # For the Ingress.
    annotations: {}
  # Of each pod. The memory limit `auto` is that of the replicas, and at least 512Mi.
  resources:
    requests:
      cpu: 20m
      memory: 96Mi
    limits:
      memory: auto

## etcd's API

# etcd's API, for programs such as Patroni: the Deployment and the Service NAME-etcd. It has the
# tokens of the gateway, also the administrator's in gateway.existingSecret.
etcd:
  enabled: false
  # The number of pods.
  replicaCount: 2
  # The name of a token or user. Callers without user and password get its rights. Default: they are refused.
  anonymousToken: ""
  # A Secret of the type kubernetes.io/tls. With it, the gateway uses TLS.
  # The pods use a renewed certificate or authority without a restart.
  tlsSecret: ""
  # Accept client certificates that were signed by ca.crt in that Secret. The common name names a token.
  clientCertificates: false
  # As etcd's --client-cert-auth: admit every certificate that was signed by ca.crt, and nobody else.
  # Set usersSecret too. Without it, certificates with unknown names have all rights.
  clientCertAuth: false
  # As etcd's --client-crl-file: a Secret with a revocation list in the field ca.crl.
  clientCrlSecret: ""
  # As for the gateway. Both can have the same Secret.
  usersSecret: ""
  # With two or more pods: evict one at a time.
  disruptionBudget: true
  # By default the pods prefer different nodes and zones.
  affinity: {}
  topologySpreadConstraints: []
  # Memory for large answers, such as 200MiB. Further ones wait, and a larger one is refused. Default:
  # half of the memory limit that is left after 160 MiB. With the limit `auto`, a full store fits.
  answerMemory: ""
  # The most operations in a branch of a transaction, like etcd's --max-txn-ops. 0 means 128.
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
  # Of each pod. The memory limit `auto` is that of the replicas, and at least 512Mi.
  resources:
    requests:
      cpu: 20m
      memory: 96Mi
    limits:
      memory: auto

## The shell and the Secrets

# The Secret NAME-application-key, for applications that use the Python client.
applicationKey:
  # Other namespaces that get this Secret too. They must exist.
  namespaces: []

# A pod for the administrator's shell. All commands also work in the replicas' pods.
# It also keeps the application key and the token current. Without it, the Deployment NAME-secrets does.
shell:
  enabled: true
  # Room for files in /tmp, such as a snapshot of etcd. It is on the node's disk, and is not reserved.
  # Default: 10Gi, and 64Mi in plain manifests.
  temporarySize: ""
  # For its pod.
  podLabels: {}
  podAnnotations: {}
  # Of its pod. The memory limit `auto` is that of the replicas, and at least 512Mi.
  resources:
    requests:
      cpu: 10m
      memory: 64Mi
    limits:
      memory: auto

# The Jobs that create the key and the cluster, and the container that keeps the Secrets current.
setup:
  # The pods of all Jobs refuse the sidecars of Istio and Linkerd. For another mesh, add its label
  # or annotation here and in `backup`.
  podLabels: {}
  podAnnotations: {}
  # The right to create Secrets, which Kubernetes can't limit to some names. Without it, create
  # the Secrets yourself. They may be empty.
  createSecrets: true
  # Of each container.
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
  # When, in the format of cron. If that is not every day, raise prometheusRule.backupAgeHours.
  schedule: 15 2 * * *
  # How many backups are kept.
  keep: 14
  # Also upload each backup, encrypted: see raftudp/docs/guides/operate/offsite-backups.md.
  restic:
    # A Secret with restic's variables, such as RESTIC_PASSWORD. It turns uploads on.
    existingSecret: ""
    # Such as `s3:https://s3.example.com/backups/raftudp`. Default: RESTIC_REPOSITORY in the Secret.
    repository: ""
    # A Secret with the store's private CA in its field `ca.crt`.
    caSecret: ""
    # After a restore: the ID of the lost cluster, whose repository this one takes over.
    replaces: ""
    # With the fields of `image`. Default: docker.io/restic/restic:0.18.1.
    image: {}
  # For the Job's pod.
  podLabels: {}
  podAnnotations: {}
  serviceAccountName: ""
  # Of the volume. Default: the cluster's default class.
  storageClass: ""
  # Of the volume.
  size: 5Gi
  # Of the Job's pod.
  resources:
    requests:
      cpu: 10m
      memory: 64Mi
    limits:
      memory: 512Mi

## Monitoring

# Metrics of the replicas, the gateway and etcd's API. Needs the Prometheus Operator.
serviceMonitor:
  enabled: false
  # How often Prometheus reads the metrics.
  interval: 15s
  # Many installations only take a ServiceMonitor with a label such as `release: prometheus`.
  labels: {}

# The alerts of monitoring/alerts.yaml for this cluster. Needs serviceMonitor.
prometheusRule:
  enabled: false
  # As for serviceMonitor.
  labels: {}
  # Alerts to leave out, for example `[RaftudpSlowDisk]`.
  disabled: []
  # After this long without a backup, RaftudpBackupTooOld fires. `why` reports it too, even without
  # Prometheus. Only with backup.enabled.
  backupAgeHours: 26

# monitoring/dashboard.json in a ConfigMap. One release is enough: the dashboard shows all clusters.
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

# Write manifests for `kubectl apply`, as deploy/render.py does. They name no namespace, fit all
# versions of Kubernetes, and their Jobs have fixed names.
plainManifests: false
