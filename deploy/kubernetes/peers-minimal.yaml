# The least that an application needs whose pods are peers. "Run in Kubernetes" in docs/how-to/embed-in-production.md
# explains it, and creates the Secret. The application is examples/production. It needs Kubernetes 1.30.
apiVersion: v1
kind: Service
metadata: {name: hello-peers} # lists all pods
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: hello}
  ports: [{name: cluster-tcp, port: 7946, appProtocol: tcp}]
---
apiVersion: v1
kind: Service
metadata: {name: hello-seed} # reaches a pod while DNS still caches an empty answer for hello-peers
spec:
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: hello}
  ports: [{name: cluster-tcp, port: 7946, appProtocol: tcp}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: hello}
spec:
  replicas: 2
  selector: {matchLabels: {app.kubernetes.io/name: hello}}
  template:
    metadata: {labels: {app.kubernetes.io/name: hello}}
    spec:
      containers:
        - name: hello
          image: hello:1 # your application
          args: ["-http=:8090"]
          env:
            - {name: JATAH_CLUSTER_JOIN, value: "hello-peers,hello-seed"}
            - {name: JATAH_CLUSTER_SECRET, valueFrom: {secretKeyRef: {name: jatah, key: secret}}}
            - {name: JATAH_TRUSTED_PROXIES, value: ""} # Fill this in, or the pods do not start.
            # With the machine as the zone, the two copies of a counter are on different machines.
            - {name: JATAH_CLUSTER_ZONE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
          readinessProbe: {httpGet: {path: /readyz, port: 8090}, periodSeconds: 2}
          lifecycle: {preStop: {sleep: {seconds: 5}}} # This leaves 20 seconds to drain, and 5 for node.Close.
