# The default values of the chart of version 0.4.0.
replicaCount: 3
image:
  repository: localhost:5001/servidor
  tag: latest
  digest: ""
  pullPolicy: ""
imagePullSecrets: []
fullnameOverride: ""
persistence:
  enabled: false
  storageClass: ""
  size: 5Gi
resources:
  requests:
    cpu: 100m
    memory: 128Mi
  limits:
    memory: 1Gi
existingSecret: ""
extraEnv: []
machine:
  class: ""
  configMap: ""
podLabels: {}
podAnnotations: {}
affinity: {}
topologySpreadConstraints: []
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
gateway:
  enabled: true
  replicaCount: 1
  existingSecret: ""
  tlsSecret: ""
  extraEnv: []
  service:
    type: ClusterIP
    port: 8080
    annotations: {}
  resources:
    requests:
      cpu: 20m
      memory: 96Mi
    limits:
      memory: 512Mi
applicationKey:
  namespaces: []
shell:
  enabled: true
  resources:
    requests:
      cpu: 10m
      memory: 64Mi
    limits:
      memory: 512Mi
setup:
  createSecrets: true
  resources:
    requests:
      cpu: 10m
      memory: 32Mi
    limits:
      memory: 128Mi
backup:
  enabled: false
  schedule: 15 2 * * *
  keep: 14
  storageClass: ""
  size: 5Gi
  resources:
    requests:
      cpu: 10m
      memory: 64Mi
    limits:
      memory: 512Mi
serviceMonitor:
  enabled: false
  interval: 15s
  labels: {}
networkPolicy:
  enabled: true
  metricsFrom:
    - namespaceSelector: {}
      podSelector:
        matchLabels:
          app.kubernetes.io/name: prometheus
  extraIngress: []
force: false
scriptNames: false
plainManifests: false
