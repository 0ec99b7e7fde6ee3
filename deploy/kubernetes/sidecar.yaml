# This file puts a stateless node into each pod of an application, at 127.0.0.1:8080. Most decisions then stay within
# the pod, and killing any number of pods loses no quota. A Go application can use embed.yaml instead.
#
# It needs Kubernetes 1.30, and the stateful nodes of kustomization.yaml or of a Helm release named jatah, whose
# ConfigMap and Secret it shares.
#
# By this Service, pods that start while all stateful nodes are down find each other, and share the limits.
apiVersion: v1
kind: Service
metadata:
  name: shop-peers
  labels: {app.kubernetes.io/name: shop}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # Nodes must find each other before they are ready.
  selector: {app.kubernetes.io/name: shop}
  ports:
    - {name: cluster-tcp, port: 7946, targetPort: cluster-tcp, protocol: TCP}
    - {name: cluster-udp, port: 7946, targetPort: cluster-udp, protocol: UDP}
---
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
        jatah-stateless: "true" # for the NetworkPolicy of the stateful nodes
    spec:
      enableServiceLinks: false # The node would warn of a service's variables, such as JATAH_PORT.
      terminationGracePeriodSeconds: 45 # the application's preStop and end, then 10 seconds for the node
      securityContext:
        fsGroup: 65532 # lets the node read its Secret. On OpenShift, delete this line.
      initContainers:
        - name: jatah
          image: jatah:0.1.0
          restartPolicy: Always # runs beside the application, and ends after it
          args: [serve, --config, /etc/jatah/jatah.yaml, --log-format, json]
          env:
            - {name: JATAH_NODE, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: JATAH_CLUSTER_ADVERTISE, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: JATAH_CLUSTER_BIND, value: "0.0.0.0:7946"}
            - {name: JATAH_CLUSTER_STATELESS, value: "true"}
            - {name: JATAH_CLUSTER_JOIN, value: "jatah-peers:7946,shop-peers:7946"}
            - {name: JATAH_CLUSTER_SECRET_FILE, value: /etc/jatah-secret/secret}
            # This bound keeps a flood of keys within the memory limit: see docs/how-to/bound-memory.md.
            - {name: JATAH_MAX_MEMORY, value: 32MiB}
            - {name: GOMEMLIMIT, value: 152MiB} # The rest is for the binary's code, and for bursts.
          ports:
            - {name: cluster-tcp, containerPort: 7946, protocol: TCP}
            - {name: cluster-udp, containerPort: 7946, protocol: UDP}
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
            - {name: jatah-config, mountPath: /etc/jatah, readOnly: true}
            - {name: jatah-secret, mountPath: /etc/jatah-secret, readOnly: true}
      containers:
        - name: shop
          image: shop:1 # your application
          lifecycle:
            preStop: {sleep: {seconds: 5}} # requests still come while the address leaves the endpoints
      volumes:
        - name: jatah-config
          configMap: {name: jatah}
        - name: jatah-secret
          secret: {secretName: jatah, defaultMode: 0440}
