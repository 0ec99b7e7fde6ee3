# Kubernetes may evict only one node at a time, so the others can take over its keys.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: jatah
  labels: {app.kubernetes.io/name: jatah}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: jatah}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: jatah
  labels: {app.kubernetes.io/name: jatah}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: jatah}
  policyTypes: [Ingress, Egress]
  ingress:
    - from: [{podSelector: {matchLabels: {app.kubernetes.io/name: jatah}}}]
      ports: [{port: 7946, protocol: TCP}, {port: 7946, protocol: UDP}]
    # Every pod of the namespace may call the API. Narrow this to your clients, and add Prometheus.
    - from: [{podSelector: {}}]
      ports: [{port: 8080, protocol: TCP}]
  egress:
    - to: [{podSelector: {matchLabels: {app.kubernetes.io/name: jatah}}}]
      ports: [{port: 7946, protocol: TCP}, {port: 7946, protocol: UDP}]
    # This rule allows DNS. On OpenShift, change the port to 5353. For a DNS cache on the host, use an ipBlock.
    - to: [{namespaceSelector: {}}]
      ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]
