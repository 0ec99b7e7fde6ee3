# This file puts a Jatah sidecar into each pod of an application, at 127.0.0.1:8080. Most decisions then stay within
# the pod, and killing any number of pods loses no quota. A Go application can use embed.yaml instead.
#
# It needs Kubernetes 1.30, and the servers of kustomization.yaml or of a Helm release named jatah. The node dials their
# Service, learns the limits from them, and shares their Secret.
#
# Only this node counts its decisions. To let Prometheus scrape it, apply sidecar-metrics.yaml.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop
  labels: {app.kubernetes.io/name: shop}
spec:
  replicas: 3
  selector:
    matchLabels: {app.kubernetes.io/name: shop}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: shop
        jatah-instance: "true" # for the NetworkPolicy of the servers
    spec:
      enableServiceLinks: false # The node would warn of a service's variables, such as JATAH_PORT.
      terminationGracePeriodSeconds: 45 # the application's preStop and end, then 10 seconds for the node
      securityContext:
        fsGroup: 65532 # lets the node read its Secret. On OpenShift, delete this line.
      initContainers:
        - name: jatah
          image: jatah:0.1.0
          restartPolicy: Always # runs beside the application, and ends after it
          args: [serve, --log-format, json]
          env:
            - {name: JATAH_CLUSTER_SERVERS, value: "jatah:7946"}
            - {name: JATAH_CLUSTER_SECRET_FILE, value: /etc/jatah-secret/secret}
            # This bound keeps a flood of keys within the memory limit: see docs/how-to/deploy.md#bound-the-memory.
            - {name: JATAH_MAX_MEMORY, value: 32MiB}
            - {name: GOMEMLIMIT, value: 152MiB} # The rest is for the binary's code, and for bursts.
          # The probes run a command, because the kubelet cannot reach the pod's 127.0.0.1.
          # The application starts after the startup probe. /readyz turns 200 a few seconds later.
          startupProbe:
            exec: {command: [/jatah, health, --live]}
            periodSeconds: 1
            failureThreshold: 30
          livenessProbe:
            exec: {command: [/jatah, health, --live]}
            periodSeconds: 10
            timeoutSeconds: 3
          readinessProbe:
            exec: {command: [/jatah, health]}
            periodSeconds: 5
            timeoutSeconds: 3
          resources:
            requests: {cpu: 100m, memory: 192Mi}
            limits: {memory: 192Mi}
          securityContext:
            runAsNonRoot: true
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
          volumeMounts:
            - {name: jatah-secret, mountPath: /etc/jatah-secret, readOnly: true}
      containers:
        - name: shop
          image: shop:1 # your application
          lifecycle:
            preStop: {sleep: {seconds: 5}} # requests still come while the address leaves the endpoints
      volumes:
        - name: jatah-secret
          secret: {secretName: jatah, defaultMode: 0440}
