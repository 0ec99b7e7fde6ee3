# This file runs an application whose pods embed a stateless node: examples/embed, whose Dockerfile builds the image.
# See "Run in Kubernetes" in docs/how-to/embed-in-production.md.
#
# It needs the stateful nodes of kustomization.yaml, or of a Helm release named jatah, and shares their ConfigMap and
# Secret. So the limits are in one place, and a rotation of the secret reaches all nodes.
# It also needs Kubernetes 1.30, and the Secret jatah-tokens for its admin port, which that page creates.
apiVersion: v1
kind: Service
metadata:
  name: hello
  labels: {app.kubernetes.io/name: hello}
spec:
  selector: {app.kubernetes.io/name: hello}
  ports:
    - {name: http, port: 80, targetPort: http}
---
# By this Service, pods that start while all stateful nodes are down find each other, and share the limits.
apiVersion: v1
kind: Service
metadata:
  name: hello-peers
  labels: {app.kubernetes.io/name: hello}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # Nodes must find each other before they are ready.
  selector: {app.kubernetes.io/name: hello}
  ports:
    - {name: cluster-tcp, port: 7946, targetPort: cluster-tcp, protocol: TCP}
    - {name: cluster-udp, port: 7946, targetPort: cluster-udp, protocol: UDP}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: hello
  labels: {app.kubernetes.io/name: hello}
spec:
  replicas: 3
  selector:
    matchLabels: {app.kubernetes.io/name: hello}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: hello
        jatah-stateless: "true" # for the NetworkPolicy of the stateful nodes
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 35 # 5 seconds for preStop, 20 to drain, and 10 for the node
      securityContext:
        fsGroup: 65532 # lets the program read its Secrets. On OpenShift, delete this line.
      containers:
        - name: hello
          image: hello:1 # your application
          args: # The node's name is the host name, which is the name of the pod.
            - -http=:8090
            - -stateless
            - -bind=0.0.0.0:7946
            - -join=jatah-peers:7946,hello-peers:7946
            - -secret-file=/etc/jatah-secret/secret
            - -limits=/etc/jatah/jatah.yaml
            - -admin=:9090
            - -tokens=/etc/jatah-tokens/tokens.yaml
          env:
            - {name: GOMEMLIMIT, value: 152MiB} # See docs/how-to/bound-memory.md.
          ports:
            - {name: http, containerPort: 8090}
            - {name: admin, containerPort: 9090}
            - {name: cluster-tcp, containerPort: 7946, protocol: TCP}
            - {name: cluster-udp, containerPort: 7946, protocol: UDP}
          startupProbe: # The ports open when jatah.Start returns, which can take Config.Grace (60 s).
            httpGet: {path: /healthz, port: admin}
            periodSeconds: 1
            failureThreshold: 90
          livenessProbe:
            httpGet: {path: /healthz, port: admin}
            periodSeconds: 10
            timeoutSeconds: 3
          readinessProbe:
            httpGet: {path: /readyz, port: admin}
            periodSeconds: 2
            timeoutSeconds: 2
          lifecycle:
            preStop: {sleep: {seconds: 5}} # requests still come while the address leaves the endpoints
          resources:
            requests: {cpu: 100m, memory: 192Mi}
            limits: {memory: 192Mi}
          securityContext:
            runAsNonRoot: true
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
          volumeMounts: # Whole volumes get updates. A mount with subPath would not.
            - {name: jatah-config, mountPath: /etc/jatah, readOnly: true}
            - {name: jatah-secret, mountPath: /etc/jatah-secret, readOnly: true}
            - {name: jatah-tokens, mountPath: /etc/jatah-tokens, readOnly: true}
      volumes:
        - name: jatah-config
          configMap: {name: jatah}
        - name: jatah-secret
          secret: {secretName: jatah, defaultMode: 0440}
        - name: jatah-tokens
          secret: {secretName: jatah-tokens, defaultMode: 0440}
