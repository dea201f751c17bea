# Made from deploy/chart by deploy/render.py.
# Only members, and pods of any namespace with the label `raftudp-client: "true"`, reach the
# replicas. The kubelet's probes come from the pod's own node, which every network plugin lets
# through. To collect /metrics, see raftudp/docs/guides/operate/monitor.md#collect-metrics-on-kubernetes.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: raftudp
spec:
  podSelector:
    matchLabels:
      app: rep
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app: rep
        - namespaceSelector: {}
          podSelector:
            matchLabels:
              raftudp-client: "true"
      ports:
        - protocol: UDP
          port: 6000
---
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
---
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
          image: localhost:5001/servidor:latest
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
---
# Settings of replicas, clients and Jobs. The servers are the first replicas. Those that you add by
# scaling up find the cluster through these, and need not be listed.
#
# The Secrets and the marker's ConfigMap are in no manifest, on purpose. Otherwise `kubectl apply`
# could empty them, and `kubectl delete` would delete them although the volumes still have the data.
apiVersion: v1
kind: ConfigMap
metadata:
  name: raftudp-settings
data:
  RAFTUDP_SERVERS: ss-0=ss-0.ss-service:6000,ss-1=ss-1.ss-service:6000,ss-2=ss-2.ss-service:6000
---
# The HTTP gateway: kubectl port-forward service/raftudp-http 8080
apiVersion: v1
kind: Service
metadata:
  name: raftudp-http
  labels:
    app: raftudp-http
spec:
  type: ClusterIP
  selector:
    app: raftudp-http
  ports:
    - name: http
      port: 8080
      protocol: TCP
      targetPort: http
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: raftudp-http
  labels:
    app: raftudp-http
spec:
  replicas: 1
  selector:
    matchLabels:
      app: raftudp-http
  template:
    metadata:
      labels:
        app: raftudp-http
        raftudp-client: "true"
      annotations:
        kubectl.kubernetes.io/default-container: gateway
        raftudp/chart-version: 0.15.0
    spec:
      automountServiceAccountToken: false
      # So the gateway is not process 1, for which the kernel ignores SIGTERM until there is a handler.
      shareProcessNamespace: true
      securityContext:
        fsGroup: 10001
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app: raftudp-http
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels:
                    app: raftudp-http
      containers:
        - name: gateway
          image: localhost:5001/servidor:latest
          args: [http, --listen, "[::]:8080"]
          env:
            - name: RAFTUDP_SERVERS
              valueFrom:
                configMapKeyRef:
                  name: raftudp-settings
                  key: RAFTUDP_SERVERS
            - name: RAFTUDP_KEY_FILE
              value: /etc/raftudp/key/key
            - name: RAFTUDP_LOG_FORMAT
              value: json
            - name: RAFTUDP_TOKEN_FILE
              value: /etc/raftudp/token/token
          ports:
            - name: http
              containerPort: 8080
              protocol: TCP
          startupProbe:
            httpGet:
              path: /livez
              port: http
              scheme: HTTP
            periodSeconds: 1
            failureThreshold: 300
          livenessProbe:
            httpGet:
              path: /livez
              port: http
              scheme: HTTP
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
              scheme: HTTP
            periodSeconds: 3
            timeoutSeconds: 3
          # Nodes still send new connections to a pod for a moment after it is told to stop.
          lifecycle:
            preStop:
              exec:
                command: [sleep, "3"]
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 20m
              memory: 96Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          # Whole directories: Kubernetes never updates a file that is mounted with subPath.
          volumeMounts:
            - name: key
              mountPath: /etc/raftudp/key
              readOnly: true
            - name: token
              mountPath: /etc/raftudp/token
              readOnly: true
      volumes:
        - name: key
          secret:
            secretName: raftudp-key
            defaultMode: 0440
            items:
              - key: key
                path: key
        - name: token
          secret:
            secretName: raftudp-admin-token
            defaultMode: 0440
            items:
              - key: token
                path: token
---
# Headless: it only gives the replicas names, such as ss-0.ss-service. The names exist before a
# replica is ready, because replicas need each other to become ready.
apiVersion: v1
kind: Service
metadata:
  name: ss-service
  labels:
    app: rep
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app: rep
  ports:
    - name: servidor-port
      port: 6000
      protocol: UDP
---
# The administrator's shell, with the cluster key: kubectl exec c1 -ti -- raftudp-shell
apiVersion: v1
kind: Pod
metadata:
  name: c1
  labels:
    app: cliente
    raftudp-client: "true"
  annotations:
    kubectl.kubernetes.io/default-container: cliente
spec:
  serviceAccountName: raftudp-operator
  automountServiceAccountToken: true
  terminationGracePeriodSeconds: 5
  securityContext:
    fsGroup: 10001
    runAsGroup: 10001
    runAsNonRoot: true
    runAsUser: 10001
    seccompProfile:
      type: RuntimeDefault
  containers:
    - name: cliente
      image: localhost:5001/cliente:latest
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
      resources:
        limits:
          memory: 512Mi
        requests:
          cpu: 200m
          memory: 64Mi
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
      volumeMounts:
        - name: key
          mountPath: /etc/raftudp/key
          readOnly: true
        - name: scratch
          mountPath: /tmp
  volumes:
    - name: key
      secret:
        secretName: raftudp-key
        defaultMode: 0440
        items:
          - key: key
            path: key
    # The shell's history, and files that are copied into the pod.
    - name: scratch
      emptyDir:
        sizeLimit: 64Mi
---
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
          image: localhost:5001/servidor:latest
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
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ss
  labels:
    app: rep
spec:
  replicas: 3
  serviceName: ss-service
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app: rep
  template:
    metadata:
      labels:
        app: rep
      annotations:
        kubectl.kubernetes.io/default-container: servidor
        raftudp/chart-version: 0.15.0
    spec:
      serviceAccountName: raftudp-replica
      automountServiceAccountToken: true
      # A week, and longer than RAFTUDP_LAST_COPY_TIMEOUT. A replica usually ends within seconds. It
      # takes longer only while the quorum needs the data in its memory, so that a rollout does not
      # delete that. `kubectl describe pod` says so.
      terminationGracePeriodSeconds: 604800
      # So a replica is not process 1: for that, the kernel ignores SIGTERM until there is a handler.
      shareProcessNamespace: true
      securityContext:
        fsGroup: 10001
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app: rep
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app: rep
      containers:
        - name: servidor
          image: localhost:5001/servidor:latest
          # Replicas read the marker from a file. The variable RAFTUDP_MARKER is for commands that are
          # run in this pod, as `kubectl exec ss-0 -- raftudp recover`, which also write it.
          args: [serve, --marker, /etc/raftudp/marker/marker]
          # After a failure, the status of the pod has the end of the log, which `raftudp why` quotes.
          terminationMessagePolicy: FallbackToLogsOnError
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
            - name: RAFTUDP_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_UID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.uid
            # With the namespace, so that clients in other namespaces find the leader.
            - name: RAFTUDP_ADDRESS
              value: $(RAFTUDP_NAME).ss-service.$(NAMESPACE).svc:6000
            - name: RAFTUDP_LISTEN
              value: "[::]:6000"
            - name: RAFTUDP_HTTP
              value: "[::]:8080"
            - name: RAFTUDP_LAST_COPY_TIMEOUT
              value: "604785"
            - name: RAFTUDP_LOG_FORMAT
              value: json
            - name: RAFTUDP_ON_STOP
              value: auto
            - name: RAFTUDP_STOP_TIMEOUT
              value: "285"
          ports:
            - name: servidor-port
              containerPort: 6000
              protocol: UDP
            - name: http
              containerPort: 8080
              protocol: TCP
          # Half an hour: a replica is live when it has loaded its disk. If it were killed before that,
          # it would start again from the beginning. If it can't load the disk, it ends by itself.
          startupProbe:
            httpGet:
              path: /livez
              port: http
            periodSeconds: 1
            failureThreshold: 1800
          livenessProbe:
            httpGet:
              path: /livez
              port: http
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
            periodSeconds: 1
            timeoutSeconds: 2
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 100m
              memory: 128Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: key
              mountPath: /etc/raftudp/key
              readOnly: true
            - name: marker
              mountPath: /etc/raftudp/marker
              readOnly: true
      volumes:
        - name: key
          secret:
            secretName: raftudp-key
            defaultMode: 0440
            items:
              - key: key
                path: key
        - name: marker
          configMap:
            name: raftudp-marker
            optional: true
---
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
          image: localhost:5001/servidor:latest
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
          image: localhost:5001/servidor:latest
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
