# A StatefulSet for its names: a pod that was killed comes back as jatah-1, and finds its state file again.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: jatah
  labels: {app.kubernetes.io/name: jatah}
spec:
  replicas: 3 # as expect in the config map
  serviceName: jatah-peers
  podManagementPolicy: Parallel # nodes wait for each other; one after the other would take longer. Updates still go one by one
  minReadySeconds: 5
  selector:
    matchLabels: {app.kubernetes.io/name: jatah}
  template:
    metadata:
      labels: {app.kubernetes.io/name: jatah}
    spec:
      # Needed: for a service named jatah Kubernetes would set JATAH_PORT and the like, which are no settings and are refused.
      enableServiceLinks: false
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 30 # preStop, and 10 seconds to hand over and leave
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app.kubernetes.io/name: jatah}}
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app.kubernetes.io/name: jatah}}
      containers:
        - name: jatah
          image: jatah
          args: [serve, --config, /etc/jatah/jatah.yaml, --log-format, json]
          env:
            - {name: JATAH_NODE, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: JATAH_CLUSTER_ADVERTISE, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: JATAH_MAX_MEMORY, value: 80MiB} # for keys: of the limit, what docs/how-to/bound-memory.md leaves. A flood of keys must not end the node
            - {name: GOMEMLIMIT, value: 230MiB} # nine tenths of the limit
          ports:
            - {name: http, containerPort: 8080, protocol: TCP}
            - {name: cluster-tcp, containerPort: 7946, protocol: TCP}
            - {name: cluster-udp, containerPort: 7946, protocol: UDP}
          # Alive as soon as the port answers. Not /readyz: a node that waits for others is not helped by a restart.
          startupProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 1
            failureThreshold: 30
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            timeoutSeconds: 3
            failureThreshold: 3
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          lifecycle:
            # The node still decides while its address leaves the endpoints; then SIGTERM, and it hands over and leaves.
            preStop: {sleep: {seconds: 5}}
          resources:
            requests: {cpu: 250m, memory: 256Mi}
            limits: {memory: 256Mi} # none of processor time: a node that is throttled for a third of a second counts as paused
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: config, mountPath: /etc/jatah, readOnly: true} # the directory: a file mounted by subPath never changes
            - {name: secret, mountPath: /etc/jatah-secret, readOnly: true}
            - {name: state, mountPath: /var/lib/jatah}
      volumes:
        - name: config
          configMap: {name: jatah}
        - name: secret
          secret: {secretName: jatah, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: state
        labels: {app.kubernetes.io/name: jatah}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 1Gi}}
