# This file runs an application whose pods are instances: they embed Jatah, and leave the counters to the servers.
# The application is examples/production, whose Dockerfile builds the image.
# See "Beside servers" in docs/how-to/embed-in-production.md.
#
# It needs the servers of kustomization.yaml, or of a Helm release named jatah. The pods dial their Service, learn the
# limits from them, and share their Secret, so that a rotation reaches all nodes.
# It also needs Kubernetes 1.30, and the Secret jatah-tokens for its admin port, as the chart does.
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
        jatah-instance: "true" # for the NetworkPolicy of the servers, and the chart's PodMonitor
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 35 # 5 seconds for preStop, 20 to drain, and 10 for the node
      securityContext:
        fsGroup: 65532 # lets the program read its Secrets. On OpenShift, delete this line.
      containers:
        - name: hello
          image: hello:1 # your application
          args:
            - -http=:8090
            - -admin=:9090
            - -tokens=/etc/jatah-tokens/tokens.yaml
          env:
            - {name: JATAH_CLUSTER_SERVERS, value: "jatah:7946"}
            - {name: JATAH_CLUSTER_SECRET_FILE, value: /etc/jatah-secret/secret}
            # Fill this in, or the pods do not start: 1 behind ingress-nginx, 2 behind GKE's Ingress, and none behind
            # a bare Service. See docs/how-to/proxies.md#cloud-load-balancers.
            - {name: JATAH_TRUSTED_PROXIES, value: ""}
            - {name: JATAH_MAX_MEMORY, value: 32MiB}
            - {name: GOMEMLIMIT, value: 152MiB} # See docs/how-to/deploy.md#bound-the-memory.
          ports:
            - {name: http, containerPort: 8090}
            - {name: admin, containerPort: 9090} # Prometheus finds /metrics by this name.
          startupProbe: # The ports open when jatah.Start returns, within seconds even if no server answers.
            httpGet: {path: /healthz, port: admin}
            periodSeconds: 1
            failureThreshold: 30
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
            - {name: jatah-secret, mountPath: /etc/jatah-secret, readOnly: true}
            - {name: jatah-tokens, mountPath: /etc/jatah-tokens, readOnly: true}
      volumes:
        - name: jatah-secret
          secret: {secretName: jatah, defaultMode: 0440}
        - name: jatah-tokens
          secret: {secretName: jatah-tokens, defaultMode: 0440}
