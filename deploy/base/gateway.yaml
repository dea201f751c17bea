# Made from deploy/chart by deploy/render.py.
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
          image: servidor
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
