# Made from deploy/chart by deploy/render.py.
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
      image: cliente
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
