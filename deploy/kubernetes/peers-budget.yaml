# This is peers-minimal.yaml for an application with a monthly budget, which has to outlast a stop of all pods.
# See "Keep a monthly budget" in docs/how-to/embed-in-production.md. It also needs a default StorageClass.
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
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: hello}
spec:
  maxUnavailable: 1 # A replacement cannot form a cluster alone, so a drain of machines must leave two pods.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector: {matchLabels: {app.kubernetes.io/name: hello}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: hello}
spec:
  replicas: 3
  serviceName: hello-peers
  podManagementPolicy: Parallel # Each pod has saved only some keys, so they must start together.
  selector: {matchLabels: {app.kubernetes.io/name: hello}}
  template:
    metadata: {labels: {app.kubernetes.io/name: hello}}
    spec:
      securityContext: {fsGroup: 65532} # lets the program write to its volume. On OpenShift, delete this line.
      containers:
        - name: hello
          image: hello:1 # your application
          args: ["-http=:8090"]
          env:
            - {name: JATAH_CLUSTER_JOIN, value: "hello-peers,hello-seed"}
            - {name: JATAH_CLUSTER_SECRET, valueFrom: {secretKeyRef: {name: jatah, key: secret}}}
            - {name: JATAH_TRUSTED_PROXIES, value: ""} # Fill this in, or the pods do not start.
            - {name: JATAH_STATE_DIR, value: /var/lib/jatah}
            - {name: JATAH_CLUSTER_EXPECT, value: "3"} # the number of replicas
            # With the machine as the zone, the two copies of a counter are on different machines.
            - {name: JATAH_CLUSTER_ZONE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
          readinessProbe: {httpGet: {path: /readyz, port: 8090}, periodSeconds: 2}
          lifecycle: {preStop: {sleep: {seconds: 5}}} # This leaves 20 seconds to drain, and 5 for node.Close.
          volumeMounts: [{name: state, mountPath: /var/lib/jatah}]
  volumeClaimTemplates:
    - metadata: {name: state}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
