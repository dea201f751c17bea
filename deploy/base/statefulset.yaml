# Made from deploy/chart by deploy/render.py.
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
          image: servidor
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
