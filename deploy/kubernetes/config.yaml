# Limits that change here count within a minute or two, which is how long the cluster takes to bring a config map to its mounts. No pod restarts.
apiVersion: v1
kind: ConfigMap
metadata:
  name: jatah
  labels: {app.kubernetes.io/name: jatah}
data:
  jatah.yaml: |
    http: 0.0.0.0:8080
    state_dir: /var/lib/jatah
    cluster:
      bind: 0.0.0.0:7946
      join: [jatah-peers:7946]    # the headless service: all pods, ready or not
      secret_file: /etc/jatah-secret/secret
      expect: 3                   # the replicas: only more than half of them found a cluster
      grace: 60s
    limits:
      - name: api
        rate: 100/min
        burst: 20
