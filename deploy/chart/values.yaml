# Three replicas tolerate one failure, five two, seven three.
replicaCount: 3

# The target `servidor` of the Dockerfile. All pods use it.
image:
  repository: localhost:5001/servidor
  tag: latest
  # sha256:..., used instead of the tag.
  digest: ""
  pullPolicy: ""
# For example [{name: my-registry}].
imagePullSecrets: []

# Values that a parent chart gives to all its dependencies.
global:
  # Replaces the registry in image.repository.
  imageRegistry: ""
  # Added to imagePullSecrets. For example [my-registry].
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
  size: 5Gi

# Of each replica. The data may take 40 % of the memory limit that is left after 160 MiB.
# There is no CPU limit, because a throttled replica misses heartbeats.
# The memory limit `auto` of gateway, etcd and shell is the same as this one, and at least 512Mi.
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

# Settings of the replicas, for example [{name: RAFTUDP_LOG_LEVEL, value: debug}].
extraEnv: []

# Your own state machine.
machine:
  # MODULE:CLASS, for example bank:Bank.
  class: ""
  # A ConfigMap with its Python files. Leave it empty if they are in the image.
  configMap: ""

# For the replicas' pods. By default they prefer different nodes and zones.
podLabels: {}
podAnnotations: {}
affinity: {}
topologySpreadConstraints: []
# As in `volumes` and `volumeMounts` of a pod.
extraVolumes: []
extraVolumeMounts: []

# The replicas' service account. The chart gives it the rights that they need.
serviceAccount:
  # false: it exists already.
  create: true
  # Default: NAME-replica.
  name: ""
  annotations: {}

# For all pods.
nodeSelector: {}
tolerations: []
priorityClassName: ""
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  seccompProfile:
    type: RuntimeDefault

# The HTTP gateway: the Deployment and the Service NAME-http.
gateway:
  enabled: true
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
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []
  podLabels: {}
  podAnnotations: {}
  # An account that exists. The gateway needs no rights, and gets no token.
  serviceAccountName: ""
  service:
    type: ClusterIP
    port: 8080
    annotations: {}
  ingress:
    enabled: false
    host: ""
    className: ""
    # A Secret of the type kubernetes.io/tls for this host. Without it, tokens travel unencrypted.
    tlsSecret: ""
    annotations: {}
  resources:
    requests:
      cpu: 20m
      memory: 96Mi
    limits:
      memory: auto

# etcd's API, for programs such as Patroni: the Deployment and the Service NAME-etcd. It has the
# tokens of the gateway, also the administrator's in gateway.existingSecret.
etcd:
  enabled: false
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
  disruptionBudget: true
  affinity: {}
  topologySpreadConstraints: []
  # Memory for large answers, such as 200MiB. Further ones wait, and a larger one is refused. Default:
  # half of the memory limit that is left after 160 MiB. With the limit `auto`, a full store fits.
  answerMemory: ""
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []
  podLabels: {}
  podAnnotations: {}
  serviceAccountName: ""
  service:
    type: ClusterIP
    port: 2379
    annotations: {}
  resources:
    requests:
      cpu: 20m
      memory: 96Mi
    limits:
      memory: auto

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
  podLabels: {}
  podAnnotations: {}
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
  resources:
    requests:
      cpu: 10m
      memory: 32Mi
    limits:
      memory: 128Mi

# Regular backups to the volume NAME-backups, which `helm uninstall` keeps. Needs Kubernetes 1.21.
backup:
  enabled: false
  schedule: 15 2 * * *
  keep: 14
  # Also upload each backup, encrypted: see raftudp/docs/offsite-backups.md.
  restic:
    # A Secret with restic's variables, such as RESTIC_PASSWORD. It turns uploads on.
    existingSecret: ""
    # Such as s3:https://s3.example.com/backups/raftudp. Default: RESTIC_REPOSITORY in the Secret.
    repository: ""
    # A Secret with the store's private CA in its field `ca.crt`.
    caSecret: ""
    # After a restore: the ID of the lost cluster, whose repository this one takes over.
    replaces: ""
    # With the fields of `image`. Default: restic/restic:0.18.1.
    image: {}
  podLabels: {}
  podAnnotations: {}
  serviceAccountName: ""
  storageClass: ""
  size: 5Gi
  resources:
    requests:
      cpu: 10m
      memory: 64Mi
    limits:
      memory: 512Mi

# Metrics of the replicas, the gateway and etcd's API. Needs the Prometheus Operator.
serviceMonitor:
  enabled: false
  interval: 15s
  # Many installations only take a ServiceMonitor with a label such as `release: prometheus`.
  labels: {}

# The alerts of monitoring/alerts.yaml for this cluster. Needs serviceMonitor.
prometheusRule:
  enabled: false
  # As for serviceMonitor.
  labels: {}
  # Alerts to leave out, for example [RaftudpSlowDisk].
  disabled: []
  # RaftudpBackupTooOld fires if there was no backup for this long. Only with backup.enabled.
  backupAgeHours: 26

# monitoring/dashboard.json in a ConfigMap. One release is enough: the dashboard shows all clusters.
grafanaDashboard:
  enabled: false
  # The label by which Grafana's sidecar finds it.
  labels:
    grafana_dashboard: "1"

# Only members, and pods with the label `raftudp-client: "true"`, reach the replicas.
networkPolicy:
  enabled: true
  # Who may read the replicas' metrics, if serviceMonitor is enabled.
  metricsFrom:
    - namespaceSelector: {}
      podSelector:
        matchLabels:
          app.kubernetes.io/name: prometheus
  # Further rules, as in `spec.ingress` of a NetworkPolicy.
  extraIngress: []

# Upgrade although that can lose data: there are no volumes, and replicas are not Ready, fewer than three
# would restart, or none would run. It also allows an existingSecret with another key, fewer pods
# than the cluster on the volumes has members, and an upgrade from a chart before the previous release.
force: false

# Use the names of deployCluster.sh: ss, ss-service, c1, raftudp-... and the label app=rep.
scriptNames: false

# Write manifests for `kubectl apply`, as deploy/render.py does. They name no namespace, fit all
# versions of Kubernetes, and their Jobs have fixed names.
plainManifests: false
