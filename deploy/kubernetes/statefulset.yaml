# A StatefulSet gives stable names. A killed pod comes back under its name and finds its state file.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: jatah
  labels: {app.kubernetes.io/name: jatah}
spec:
  replicas: 3 # Keep this equal to expect in the config map.
  serviceName: jatah-peers
  podManagementPolicy: Parallel # Nodes wait for each other, so they start together. Updates still go one by one.
  minReadySeconds: 5
  selector:
    matchLabels: {app.kubernetes.io/name: jatah}
  template:
    metadata:
      labels: {app.kubernetes.io/name: jatah}
    spec:
      # Kubernetes would set JATAH_PORT for a service named jatah, and the node warns of unknown variables.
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
            # This bound keeps a flood of keys within the memory limit: see docs/how-to/bound-memory.md.
            - {name: JATAH_MAX_MEMORY, value: 80MiB}
            - {name: GOMEMLIMIT, value: 210MiB} # The rest is for the program's code, and for bursts.
          ports:
            - {name: http, containerPort: 8080, protocol: TCP}
            - {name: cluster-tcp, containerPort: 7946, protocol: TCP}
            - {name: cluster-udp, containerPort: 7946, protocol: UDP}
          # Do not use /readyz here. A restart does not help a node that waits for other nodes.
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
            # The node keeps deciding while its address leaves the endpoints. SIGTERM comes after this sleep.
            preStop: {sleep: {seconds: 5}}
          resources:
            requests: {cpu: 250m, memory: 256Mi}
            limits: {memory: 256Mi} # Set no CPU limit. A node that is throttled for 0.3 s counts as paused.
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: config, mountPath: /etc/jatah, readOnly: true} # A subPath mount would never be updated.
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
