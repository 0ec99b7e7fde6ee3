# The nodes find each other by this service. A node is not ready until it has joined.
# So a cluster cannot start without publishNotReadyAddresses.
apiVersion: v1
kind: Service
metadata:
  name: jatah-peers
  labels: {app.kubernetes.io/name: jatah}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: jatah}
  ports: # The nodes need both UDP and TCP.
    - {name: cluster-tcp, port: 7946, targetPort: cluster-tcp, protocol: TCP}
    - {name: cluster-udp, port: 7946, targetPort: cluster-udp, protocol: UDP}
---
# Clients use this service. It lists only ready pods.
apiVersion: v1
kind: Service
metadata:
  name: jatah
  labels: {app.kubernetes.io/name: jatah}
spec:
  selector: {app.kubernetes.io/name: jatah}
  ports:
    - {name: http, port: 8080, targetPort: http, protocol: TCP}
